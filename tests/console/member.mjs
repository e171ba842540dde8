// A member of a consumer group, with ids of the test's choice. It speaks version 0 of JoinGroup and SyncGroup.

import assert from "node:assert/strict";
import { connect } from "node:net";

const JOIN_GROUP = 11;
const SYNC_GROUP = 14;
/** The member sends no heartbeats. */
const SESSION_MS = 300_000;

function integer(size, value) {
  const buffer = Buffer.alloc(size);
  buffer.writeIntBE(value, 0, size);
  return buffer;
}

const int16 = (value) => integer(2, value);
const int32 = (value) => integer(4, value);
const string = (text) => [int16(Buffer.byteLength(text)), Buffer.from(text)];
const array = (...items) => [int32(items.length), items];
const bytes = (...parts) => {
  const content = Buffer.concat(parts.flat(Infinity));
  return Buffer.concat([int32(content.length), content]);
};

/** Returns what follows the response's error code, which must be 0. */
async function ask(address, api, client, ...body) {
  const [host, port] = address.split(":");
  const socket = connect(port, host);
  socket.write(bytes(int16(api), int16(0), int32(1), string(client), body));
  let response = Buffer.alloc(0);
  for await (const chunk of socket) {
    response = Buffer.concat([response, chunk]);
    if (response.length >= 4 && response.length >= 4 + response.readInt32BE()) break;
  }
  assert.equal(response.readInt16BE(8), 0);
  return response.subarray(10);
}

/** Joins an empty group and takes the partitions. Fails unless `address` is the group's coordinator. */
export async function joinGroup(address, { group, client, topic, partitions }) {
  const subscription = bytes(int16(0), array(string(topic)), bytes());
  const protocols = array([string("range"), subscription]);
  const joined = await ask(
    address,
    JOIN_GROUP,
    client,
    string(group),
    int32(SESSION_MS),
    string(""),
    string("consumer"),
    protocols,
  );
  // The generation, the protocol, and the id of the leader, which this member is.
  const generation = joined.subarray(0, 4);
  const leaderAt = 6 + joined.readInt16BE(4);
  const id = joined.subarray(leaderAt, leaderAt + 2 + joined.readInt16BE(leaderAt));
  const assignment = bytes(int16(0), array([string(topic), array(...partitions.map(int32))]), bytes());
  await ask(address, SYNC_GROUP, client, string(group), generation, id, array([id, assignment]));
}
