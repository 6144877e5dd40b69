"""Client code for anonymous jobs: `tickets/` or `notes/` fund a one-time identity, and `anonymous` uses it."""
