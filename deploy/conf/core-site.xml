<?xml version="1.0" encoding="UTF-8"?>
<configuration>
  <!-- The file system of `ozone fs` and Hadoop: the host of the Ozone Manager, or the id of its HA service. -->
  <property><name>fs.defaultFS</name><value>ofs://127.0.0.1/</value></property>
</configuration>
