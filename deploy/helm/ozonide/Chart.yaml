apiVersion: v2
name: ozonide
description: A distributed store for objects and files, compatible with Apache Ozone and S3
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
annotations:
  licenses: Apache-2.0
