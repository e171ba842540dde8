<?xml version="1.0" encoding="UTF-8"?>
<!-- The address and the data directory of HDFS. -->
<configuration>
  <property><name>fs.defaultFS</name><value>hdfs://127.0.0.1:@PORT_A@</value></property>
  <property><name>hadoop.tmp.dir</name><value>@WORK@/hdfs</value></property>
</configuration>
