<?xml version="1.0" encoding="UTF-8"?>
<!-- Standalone HBase: a master, a region server and ZooKeeper in one process, on loopback and the local file system. -->
<configuration>
  <property><name>hbase.tmp.dir</name><value>@WORK@/hbase</value></property>
  <property><name>hbase.unsafe.stream.capability.enforce</name><value>false</value></property>
  <property><name>hbase.wal.provider</name><value>filesystem</value></property>
  <property><name>hbase.zookeeper.quorum</name><value>127.0.0.1</value></property>
  <property><name>hbase.zookeeper.property.clientPort</name><value>@PORT_A@</value></property>
  <property><name>hbase.master.ipc.address</name><value>127.0.0.1</value></property>
  <property><name>hbase.master.port</name><value>@PORT_B@</value></property>
  <property><name>hbase.master.info.port</name><value>-1</value></property>
  <property><name>hbase.regionserver.ipc.address</name><value>127.0.0.1</value></property>
  <property><name>hbase.regionserver.port</name><value>@PORT_C@</value></property>
  <property><name>hbase.regionserver.info.port</name><value>-1</value></property>
</configuration>
