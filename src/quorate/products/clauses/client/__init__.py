"""Clauses in the client: `client.clauses`, `client.audit`, covers, and the check of an exported case."""
