"""Functions that an operator installs and sells, as entry points of the group `quorate.functions`. See `worker`
first."""
