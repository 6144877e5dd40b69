"""The commands for clauses and for their events, cases, agents, policies, covers and witnesses."""
