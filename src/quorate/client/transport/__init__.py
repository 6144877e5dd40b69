"""The client's HTTP connection to its node, and the requests that need no keys."""
