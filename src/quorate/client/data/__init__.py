"""Data sets: large files that a user uploads once, for many jobs."""
