"""Runs a draft on this machine, in the same sandbox as a provider would. Begin at `local_run`."""
