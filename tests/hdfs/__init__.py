"""The HDFS gateways, with published clients."""
