// Confluent's JavaScript client and serializers. See ../failover.py for the arguments and the output.
const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const protobuf = require('@bufbuild/protobuf');
const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt');
const sr = require('@confluentinc/schemaregistry');

const [writeUrl, readUrl, mark] = process.argv.slice(2);
const SERDES = {
  AVRO: [sr.AvroSerializer, sr.AvroDeserializer],
  JSON: [sr.JsonSerializer, sr.JsonDeserializer],
  PROTOBUF: [sr.ProtobufSerializer, sr.ProtobufDeserializer],
};

// A new one for each call, so that no answer comes from a cache.
const client = (url = writeUrl) => new sr.SchemaRegistryClient({ baseURLs: [url], maxRetries: 8 });

async function descriptor(subject, name) {
  const { schema } = await client().getLatestSchemaMetadata(subject, 'serialized');
  return { ...protobuf.fromBinary(FileDescriptorProtoSchema, Buffer.from(schema, 'base64')), name };
}

async function roundTrip(topic, schemaType, id) {
  let record = { item: { sku: 'a-1' } };
  let config = { useLatestVersion: true };
  if (schemaType === 'PROTOBUF') {
    const item = await descriptor('item.proto', 'item.proto');
    const files = protobuf.createFileRegistry(await descriptor(`${topic}-value`, 'order.proto'), () => item);
    record = protobuf.create(files.getMessage(`shop.${mark}`), record);
    config = { autoRegisterSchemas: true, registry: protobuf.createMutableRegistry(files) };
  }
  const [Serializer, Deserializer] = SERDES[schemaType];
  const data = await new Serializer(client(), sr.SerdeType.VALUE, config).serialize(topic, record);
  const read = await new Deserializer(client(readUrl), sr.SerdeType.VALUE, {}).deserialize(topic, data);
  assert.equal(read.item.sku, 'a-1');
  assert.equal(data.readInt32BE(1), id);
}

async function exercise(schemaType, { name, ...texts }) {
  const topic = `${mark}-${schemaType}`;
  const subject = `${topic}-value`;
  const references = [{ name, subject: name, version: 1 }];
  const breaking = { schemaType, schema: texts.breaking };
  await client().register(name, { schemaType, schema: texts.item });
  const id = await client().register(subject, { schemaType, schema: texts.order, references });
  console.log(`${id} ${schemaType}`);
  const served = await client(readUrl).getBySubjectAndId(subject, id);
  assert.deepEqual(served.references, references);
  assert.equal(await client(readUrl).getId(subject, served), id);
  await roundTrip(topic, schemaType, id);

  await assert.rejects(client().register(subject, breaking), { errorCode: 409 });
  await client().updateCompatibility(subject, 'NONE');
  assert.equal(await client().getCompatibility(subject), 'NONE');
  const breakingId = await client().register(subject, breaking);
  console.log(`${breakingId} deleted`);
  assert.equal((await client(readUrl).getLatestSchemaMetadata(subject)).id, breakingId);

  await assert.rejects(client().deleteSubjectVersion(name, 1, false), { errorCode: 42206 });
  assert.equal(await client().deleteSubjectVersion(subject, 2, false), 2);
  assert.equal(await client().deleteSubjectVersion(subject, 2, true), 2);
  assert.deepEqual(await client().deleteSubject(subject, false), [1]);
  await assert.rejects(client().getAllVersions(subject), { errorCode: 40401 });
}

async function main() {
  for (const [schemaType, texts] of Object.entries(JSON.parse(readFileSync(0)))) {
    await exercise(schemaType, texts);
  }
}

main();
