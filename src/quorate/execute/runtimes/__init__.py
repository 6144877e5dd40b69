"""Runtimes: which ones are published, how they are installed, and how a worker runs a script in one."""
