"""The S3 gateway, with published clients."""
