<?xml version="1.0" encoding="UTF-8"?>
<!-- Programs that work in transactions while brokers die; see Copy.java, Words.java and `run`. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kontiki.tests</groupId><artifactId>tools</artifactId><version>1</version>
    <relativePath>../../support/maven</relativePath>
  </parent>
  <groupId>kontiki.tests</groupId>
  <artifactId>exactly-once</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-streams</artifactId><version>4.4.0</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
