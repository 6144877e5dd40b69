"""Copies of blobs in S3-compatible storage: `s3` talks to the bucket, and `copied` keeps it up to date."""
