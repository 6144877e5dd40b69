"""The jail for programs that run on the provider's kernel: containers and native scripts (docs/adr/dependencies.md).

Only this package depends on bubblewrap, the *back end* that builds the jails. To other code, a `JailBackend` is opaque.

Modules for a provider or a client:
- command, messages: what to run, and the requests that carry it to a supervisor (see below)
- engine, supervisors: run a command to completion
- backend, install: find the back end, and install it if the system has none
- host_requirements, selftest: check whether this machine can build a jail
- cgroups: the control group of a run
- disk_watch, disk_trial: the limit on files that are on disk, and the self-test for them
- disk_tree, local_mounts: large results and large inputs

Modules for a supervisor, which is the only process that accesses a running jail:
- namespaces, scratch, syscall_filter: confine the supervisor, and prepare the files of its jail
- run: run a command to completion
- long_lived, usage: start a jail that serves many requests, and measure it

The modules `bubblewrap`, `bubblewrap_program`, `result_files` and `result_scan` are private.
"""
