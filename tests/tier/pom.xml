<?xml version="1.0" encoding="UTF-8"?>
<!-- LocalTieredStorage, with which Apache Kafka tiers to a directory. The broker's jars are those of tests/link. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kontiki.tests</groupId><artifactId>tools</artifactId><version>1</version>
    <relativePath>../support/maven</relativePath>
  </parent>
  <groupId>kontiki.tests</groupId>
  <artifactId>tier</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>kafka-storage</artifactId><version>4.4.0</version><classifier>test-fixtures</classifier>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
