# shellcheck shell=bash disable=SC2154
# Shared by the migration examples, after ../lib.sh: one broker of Apache Kafka, and an application that uses Kafka's console clients.

kafka=127.0.0.1:$port_a
tools=org.apache.kafka.tools

kafka_tool() { java -cp "$kafka_jars" "$tools.$1" --bootstrap-server "$kafka" "${@:2}"; }
kafka_group() { kafka_tool consumer.group.ConsumerGroupCommand --describe --group billing; }
kafka_has_no_lag() { [ "$(kafka_group | awk '$2 == "orders" { printf "%s ", $6 }')" = "0 0 0 " ]; }
kafka_records() {
  local count
  count=$(kafka_tool GetOffsetShell --topic orders | awk -F: '{ sum += $3 } END { print sum }') &&
    kafka_tool consumer.ConsoleConsumer --topic orders --from-beginning --max-messages "$count" --timeout-ms $((timeout * 1000))
}

# The application: a producer, and the consumer group billing, which appends to the file billed.
bill() {
  exec java -cp "$kafka_jars" "$tools.consumer.ConsoleConsumer" --bootstrap-server "$1" --topic orders --group billing \
    --from-beginning --command-property auto.commit.interval.ms=1000 >>billed
}
start_clients() {
  start consumer bill "$1"
  start_input java -cp "$kafka_jars" "$tools.ConsoleProducer" --bootstrap-server "$1" --topic orders --timeout 5 \
    --message-send-max-retries 1000 --request-timeout-ms 30000 \
    --command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner
  await_output cat billed
}
stop_clients() {
  stop_input
  await_output cat billed
  stop consumer
}

# Starts Kafka with the topic orders.
start_kafka() {
  kafka_jars=$(jars ../kafka/pom.xml)
  configure ../kafka/server.properties
  quietly java -cp "$kafka_jars" kafka.tools.StorageTool format --cluster-id migrateFromApacheKafkA --config server.properties
  start kafka java -cp "$kafka_jars" kafka.Kafka server.properties
  await "Kafka" listens "$port_a"
  quietly kafka_tool TopicCommand --create --topic orders --partitions 3 --config retention.ms=864000000
  # As after retention, the logs start above 0. A copy that produces the records again gets other offsets.
  seq 100 | quietly kafka_tool ConsoleProducer --topic orders --command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner
  jq -n '{version: 1, partitions: [range(3) | {topic: "orders", partition: ., offset: -1}]}' >expired.json
  quietly kafka_tool DeleteRecordsCommand --offset-json-file expired.json
}
