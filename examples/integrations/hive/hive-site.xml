<?xml version="1.0" encoding="UTF-8"?>
<!-- A metastore on loopback with an embedded Derby database, and a warehouse on the local file system. -->
<configuration>
  <property><name>hive.metastore.uris</name><value>thrift://127.0.0.1:@PORT_A@</value></property>
  <property><name>hive.metastore.thrift.bind.host</name><value>127.0.0.1</value></property>
  <property><name>hive.metastore.port</name><value>@PORT_A@</value></property>
  <property><name>hive.metastore.warehouse.dir</name><value>@WORK@/managed</value></property>
  <property><name>hive.metastore.warehouse.external.dir</name><value>@WORK@/warehouse</value></property>
  <property><name>hive.metastore.schema.verification</name><value>false</value></property>
  <property><name>datanucleus.schema.autoCreateAll</name><value>true</value></property>
  <property><name>hive.exec.scratchdir</name><value>@WORK@/scratch</value></property>
  <property><name>hive.query.results.cache.directory</name><value>@WORK@/results</value></property>
  <property><name>hive.execution.engine</name><value>mr</value></property>
</configuration>
