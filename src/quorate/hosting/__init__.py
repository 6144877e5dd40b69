"""Services, without IO: their keys, the chain of their heads, and how members agree on it."""
