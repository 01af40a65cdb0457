<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Ranger's own policy engine and its client for Ranger Admin. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>ozonide</groupId>
  <artifactId>ranger</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.ranger</groupId>
      <artifactId>ranger-plugins-common</artifactId>
      <version>2.8.0</version>
    </dependency>
    <!-- Ranger evaluates the expiry of tags in JavaScript, which the JDK no longer has. -->
    <dependency>
      <groupId>org.openjdk.nashorn</groupId>
      <artifactId>nashorn-core</artifactId>
      <version>15.4</version>
    </dependency>
  </dependencies>
</project>
