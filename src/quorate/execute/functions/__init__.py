"""Functions that an operator installs and sells: entry points of the group `quorate.functions`. Begin at `worker`."""
