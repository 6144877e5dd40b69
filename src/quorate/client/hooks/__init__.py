"""The interfaces through which products take part in a client's jobs."""
