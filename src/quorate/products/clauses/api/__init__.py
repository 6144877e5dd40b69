"""The endpoints for clauses. The agent is another process, so its handlers are protocols that `agent/` implements."""
