"""Runs scripts as ordinary processes, with `execute/sandbox/` and `execute/determinism/` (docs/adr/environments.md).

* `editions`, `released/`: the table of editions, and the frozen start-up code of the released ones.
* `program`, `command`, `edition_starter`: the program of a job, and the jail command for a task.
* `engine`, `selftest`, `data_sets`: the provider's side.
* `rootfs`, `root_layout`, `install`: the root file system at /usr, which all editions share.
* `store`, `job_packages`: the package cache, and the code that adds the packages of a lock file to it.
* `wheel_trees`, `jailed`: unpack wheels for the root's Python, at /usr.
* `local_tools`, `jailed_local`, `conda_unpack`: unpack conda packages and wheels at /usr/local.
* `environment_tree`: merges the file trees of unpacked packages.
* `bytecode`: builds their .pyc files, which only the job's own Python can write.
"""
