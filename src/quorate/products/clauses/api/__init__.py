"""The endpoints of clauses. The agent is another process, so its handlers are protocols, which `agent/` implements."""
