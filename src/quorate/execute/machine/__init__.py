"""A virtual machine for reruns on macOS, on Arm and without ptrace (docs/internals/virtual-machine.md).

* `engine` is the entry point. It runs a native task in the machine.
* `image` builds the boot files: the kernel, and an in-memory file system with Python and Quorate.
* `qemu` starts the machine from a snapshot, with the user's own qemu.
* `agent`, the only module that needs Linux, is the machine's first process. It runs the task in the usual jail.
* `messages` defines the messages between the engine and the agent.
"""
