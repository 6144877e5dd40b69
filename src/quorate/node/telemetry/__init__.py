"""What a node tells its operator: metrics, and spans of jobs (docs/adr/0092)."""
