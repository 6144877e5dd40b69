"""Decides which links, modes and directories a run gets and returns, in the same way for every engine."""
