"""The messages of jobs on secret shares."""
