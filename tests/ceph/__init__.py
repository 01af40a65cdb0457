"""The public suite ceph/s3-tests against our gateway; see docs/development/s3-tests.md."""
