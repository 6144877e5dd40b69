"""The commands for clauses and all that belongs to them: events, cases, agents, policies, covers, witnesses."""
