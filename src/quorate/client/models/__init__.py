"""What a client does for a job with a model: `drafting` before it is sent, `results` afterwards. Both use the jailed
worker of `own_worker`."""
