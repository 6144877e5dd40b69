"""Runs a draft on this machine, in the same sandbox as a provider would. Start reading at `local_run`."""
