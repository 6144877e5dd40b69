"""The runtime and the locked packages that a job names."""
