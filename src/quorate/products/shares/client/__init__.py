"""The data owner's side of computing on secret shares: tables, traced functions, and their jobs."""
