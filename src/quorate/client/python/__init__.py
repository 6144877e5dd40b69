"""Python for a job: scripts with what they import, and functions with what they use of their module."""
