"""The jail for programs that run on the provider's own kernel: containers and native scripts
(docs/adr/dependencies.md).

Only this package knows that bubblewrap builds the jails. Other code holds a `JailBackend`, and does not look inside it.

The interface, for a provider or a client:

    command, messages            what to run, and the requests that carry it to a supervisor
    engine, supervisors          run a command to its end
    backend, install             find the back end, and install it if the system has none
    host_requirements, selftest  whether this machine can build a jail
    cgroups                      the control group of a run
    disk_tree, local_mounts      large results and large inputs

The interface, for a supervisor, which is the only process that touches a running jail:

    namespaces, scratch, syscall_filter  confine the supervisor, and prepare the files of its jail
    run                                  run a command to its end
    long_lived, usage                    start a jail that serves many requests, and measure it

The other modules are private: `bubblewrap`, `bubblewrap_program`, `result_files` and `result_scan`.
"""
