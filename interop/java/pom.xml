<?xml version="1.0" encoding="UTF-8"?>
<!-- The tests with unmodified RocketMQ Java clients. The same sources are built once against each client line:
       mvn process-classes             the 5.x client (5.3.3)
       mvn process-classes -Dline=4    the 4.9 client (4.9.8)
       mvn process-classes -Dline=55   the newest one (5.5.0)
     Everything built goes to ${interop.home}/java${line}: classes/ and lib/ (the jars of that line).
     interop/install does the first two, and the last when LINE=55; -Dinterop.home chooses the folder. -->
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftmq</groupId>
  <artifactId>interop</artifactId>
  <version>1</version>
  <packaging>jar</packaging>

  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <maven.compiler.release>25</maven.compiler.release>
    <interop.home>${user.home}/.cache/raftmq/interop</interop.home>
    <line>5</line>
    <rocketmq.version>5.3.3</rocketmq.version>
    <!-- RocketMQ's benchmark programs: on Maven Central only at 5.5.0 and 4.7.0; that jar alone is put beside the client -->
    <rocketmq-example.version>5.5.0</rocketmq-example.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-client</artifactId>
      <version>${rocketmq.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-tools</artifactId>
      <version>${rocketmq.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-example</artifactId>
      <version>${rocketmq-example.version}</version>
      <scope>runtime</scope>
      <exclusions>
        <exclusion>
          <groupId>*</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>

  <build>
    <directory>${interop.home}/java${line}</directory>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <compilerArgs>
            <arg>-Xlint:all,-deprecation,-processing,-classfile,-path,-serial,-try</arg>
          </compilerArgs>
        </configuration>
      </plugin>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <executions>
          <execution>
            <phase>process-classes</phase>
            <goals>
              <goal>copy-dependencies</goal>
            </goals>
            <configuration>
              <outputDirectory>${project.build.directory}/lib</outputDirectory>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>line4</id>
      <activation>
        <property>
          <name>line</name>
          <value>4</value>
        </property>
      </activation>
      <properties>
        <rocketmq.version>4.9.8</rocketmq.version>
        <rocketmq-example.version>4.7.0</rocketmq-example.version>
      </properties>
    </profile>
    <profile>
      <id>line55</id>
      <activation>
        <property>
          <name>line</name>
          <value>55</value>
        </property>
      </activation>
      <properties>
        <rocketmq.version>5.5.0</rocketmq.version>
      </properties>
    </profile>
  </profiles>
</project>
