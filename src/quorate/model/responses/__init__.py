"""The unsigned responses of the API, which travel only as JSON."""
