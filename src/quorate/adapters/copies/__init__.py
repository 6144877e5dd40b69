"""Copies of blobs in S3-compatible storage: `s3` is the bucket client, and `mirrored_blobs` keeps the bucket
current."""
