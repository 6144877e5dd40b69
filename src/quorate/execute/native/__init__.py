"""Runs scripts as ordinary processes, in `execute/sandbox/` and under `execute/determinism/`
(docs/adr/environments.md).

editions, released/                 the table of editions, and the frozen starters of the released ones
program, command, edition_starter   the program of a job, and the command that a task becomes
engine, selftest, data_sets         the provider's side
rootfs, root_layout, install        the root at /usr, which all editions share
store, job_packages                 the cache, and how the packages of a lock get into it
wheel_trees, jailed                 the unpacker of wheels for the root's Python, at /usr
local_tools, jailed_local           the unpacker of conda packages and wheels at /usr/local, with conda_unpack
environment_tree                    how their trees are merged
bytecode                            their .pyc files, which only the job's own Python can write
"""
