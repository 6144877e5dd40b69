"""Runs the functions that an operator installs (entry point group `quorate.functions`) and sells. Start at `worker`."""
