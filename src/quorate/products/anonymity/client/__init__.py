"""Anonymous jobs in the client: `tickets/` or `notes/` pay a one-time identity, and `anonymous` is its client."""
