"""The self-test for containers: this machine's shell runs in one, and names each wall that it finds."""

from __future__ import annotations

import os

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.execute.containers.packing import image_of_programs
from quorate.execute.containers.task import ContainerTask
from quorate.execute.engine import Execution, Limits
from quorate.execute.sandbox.command import GUEST_ID, LAYERS, PROCESSES_MAX
from quorate.model.trap import RunStatus
from quorate.model.units import MIB
from quorate.model.workspace import NO_WORKSPACE

SCRIPT = """
exec > walls
has() {{ while read -r line; do case $line in $2) return 0;; esac; done < "/proc/self/$1"; return 1; }}
has status 'Uid:?{user}*' && has status 'CapBnd:?0000000000000000' && echo unprivileged
has status 'NoNewPrivs:?1' && echo no_new_privs
has limits 'Max processes* {processes} *' && echo rlimits
has status 'Seccomp:?2' && echo seccomp
[ $$ = 2 ] && [ ! -e /etc/passwd ] && echo namespaces
exec 3< /proc/self/ns/net
has fdinfo/3 'ino:*' && ! has fdinfo/3 'ino:?{network}' && echo no_network
(: > /written) || echo read_only_root
"""


def probe_task() -> ContainerTask:
    image = image_of_programs("/bin/sh")
    script = SCRIPT.format(user=GUEST_ID, processes=PROCESSES_MAX, network=os.stat("/proc/self/ns/net").st_ino)
    return ContainerTask(
        id=b"self-test container",
        module=image,
        digest=blob_digest(image),
        args=("-c", script),
        # Without a network of its own, all sockets of the machine count as its memory. It must still name that wall.
        limits=Limits(fuel=10**11, memory_bytes=2048 * MIB),
        workspace=msgspec.structs.replace(NO_WORKSPACE, name="/bin/sh"),
    )


def probe_fault(execution: Execution) -> str:
    """What is wrong with the run of the probe, or an empty text."""
    if execution.status != RunStatus.SUCCESS:
        return f"the self-test ended as {execution.status}"
    found = b"".join(file.content for file in execution.files).decode().split()
    lacking = [layer for layer in LAYERS if layer not in found]
    return f"the self-test did not find these walls: {', '.join(lacking)}" if lacking else ""
