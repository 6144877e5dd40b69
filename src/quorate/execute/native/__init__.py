"""Runs Python, R and shell scripts as ordinary processes, in `execute/sandbox/` and under `execute/determinism/` (ADR
0170).

editions, released/                 the table of editions, and the frozen starters of the released ones
program, command, edition_starter   the program of a job, and the command that a task becomes
engine, selftest, data_sets         the provider's side
rootfs, root_layout, install        the root at /usr, which all editions share
store, wheel_trees, jailed          the cache, and wheels for the root's Python
local_packages, environment_tree    the conda packages and wheels at /usr/local
local_tools, jailed_local           their unpacking in a jail, with conda_unpack
bytecode                            their .pyc files, which only the job's own Python can write
"""
