<?xml version="1.0" encoding="UTF-8"?>
<!-- The class path of Judge.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kontiki.tests</groupId><artifactId>tools</artifactId><version>1</version>
    <relativePath>../../support/maven</relativePath>
  </parent>
  <groupId>kontiki.tests</groupId>
  <artifactId>avro-judge</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.avro</groupId>
      <artifactId>avro</artifactId>
      <!-- The registry follows this version. Later ones parse some rare schemas differently, such as a type that is defined twice. -->
      <version>1.12.0</version>
    </dependency>
  </dependencies>
</project>
