<?xml version="1.0" encoding="UTF-8"?>
<!-- A cluster on one machine, with one replica, without authentication, and reachable only over loopback.
     For several machines, replace this file: see docs/deploy/daemons.md. All settings are in docs/reference/settings.md. -->
<configuration>
  <property><name>ozone.metadata.dirs</name><value>/var/lib/ozone/metadata</value></property>
  <!-- One directory for each disk, separated by commas. -->
  <property><name>hdds.datanode.dir</name><value>/var/lib/ozone/data</value></property>

  <!-- One datanode holds one replica. The default is THREE. -->
  <property><name>ozone.server.default.replication</name><value>ONE</value></property>
  <property><name>ozone.server.default.replication.type</name><value>RATIS</value></property>
  <property><name>ozone.replication</name><value>ONE</value></property>
  <property><name>ozone.replication.type</name><value>RATIS</value></property>
  <property><name>hdds.scm.safemode.min.datanode</name><value>1</value></property>

  <!-- The disk is shared with the operating system. -->
  <property><name>hdds.datanode.volume.min.free.space</name><value>1GB</value></property>

  <!-- The machines that ports without authentication serve. -->
  <property><name>ozonide.trusted.networks</name><value>127.0.0.1</value></property>

  <!-- The S3 endpoint. For other machines, enable access control (docs/s3/users.md), and set these to 0.0.0.0. -->
  <property><name>ozone.s3g.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.s3g.https-bind-host</name><value>127.0.0.1</value></property>

  <!-- All other ports. -->
  <property><name>ozone.scm.names</name><value>127.0.0.1</value></property>
  <property><name>ozone.om.address</name><value>127.0.0.1</value></property>
  <property><name>hdds.datanode.hostname</name><value>127.0.0.1</value></property>
  <property><name>ozonide.datanode.bind.host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.client.bind.host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.block.client.bind.host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.datanode.bind.host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.security.service.bind.host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.scm.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.om.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.om.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>hdds.datanode.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>hdds.datanode.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.s3g.webadmin.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.s3g.webadmin.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.recon.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozone.recon.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>dfs.namenode.rpc-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozonide.hdfs.http-bind-host</name><value>127.0.0.1</value></property>
  <property><name>ozonide.hdfs.https-bind-host</name><value>127.0.0.1</value></property>
  <property><name>httpfs.http.hostname</name><value>127.0.0.1</value></property>
</configuration>
