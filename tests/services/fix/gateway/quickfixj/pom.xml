<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>p2pledger</groupId>
  <artifactId>counterparty</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.quickfixj</groupId><artifactId>quickfixj-core</artifactId><version>2.3.1</version></dependency>
    <!-- QuickFIX/J 2.3 is built on the TLS filter of MINA 2.1. -->
    <dependency><groupId>org.apache.mina</groupId><artifactId>mina-core</artifactId><version>2.1.13</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>2.0.20</version></dependency>
  </dependencies>
</project>
