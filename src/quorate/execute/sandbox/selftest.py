"""The jail's self-test. It runs this machine's shell in a jail, and reports each protection that it observes there."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
from pathlib import Path

import msgspec

from quorate.execute.engine import Limits
from quorate.execute.sandbox.backend import choose_own_backend
from quorate.execute.sandbox.command import GUEST_ID, LAYERS, PROCESSES_MAX, JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

SHELL = "/bin/sh"
RUNTIME = "/runtime"
BOUNDING_SET = "??????[02468ace]000000000"
"""A shell pattern for a bounding set without the capabilities 0 to 36, in hexadecimal.

Bubblewrap drops only the capabilities in the kernel headers that it was compiled with, and conda-forge's end at 36.
Newer ones grant nothing here: the bounding set only limits what `execve` may add to the permitted set, and with
`no_new_privs` it adds nothing (capabilities(7)). The four sets that do grant capabilities must be empty.
"""
SCRIPT = """
exec > walls
has() {{ while read -r line; do case $line in $2) return 0;; esac; done < "/proc/self/$1"; return 1; }}
empty() {{ has status "Cap$1:?0000000000000000"; }}
has status 'Uid:?{user}*' && empty Prm && empty Eff && empty Inh && empty Amb &&
    has status 'CapBnd:?{bounding_set}' && echo unprivileged
has status 'NoNewPrivs:?1' && echo no_new_privs
has limits 'Max processes* {processes} *' && echo rlimits
has status 'Seccomp:?2' && echo seccomp
[ $$ = 2 ] && [ ! -e /etc/passwd ] && echo namespaces
exec 3< /proc/self/ns/net
has fdinfo/3 'ino:*' && ! has fdinfo/3 'ino:?{network}' && echo no_network
has mountinfo '* {root} ro,*' && ! (: > {root}/written) && echo read_only_root
# The first process is bubblewrap's. It belongs to the same user, so only Landlock hides its root.
[ -O /proc/1/environ ] && [ ! -e /proc/1/root/proc ] && echo landlock
exit 0
"""
TRACED_LAYERS = ("unprivileged", "no_new_privs", "seccomp", "own_processes", "no_network", "read_only_root")
TRACED_SCRIPT = """
import os, socket, sys
def fails(action, *words):
    try:
        action(*words)
    except OSError:
        return True
status = dict(line.split(":", 1) for line in open("/proc/self/status"))
found = {
    "unprivileged": not any(int(status["Cap" + name], 16) for name in ("Prm", "Eff", "Inh", "Amb")),
    "no_new_privs": int(status["NoNewPrivs"]),
    "seccomp": int(status["Seccomp"]) == 2,
    "own_processes": sorted(os.listdir("/proc")) == ["1", "2"] and fails(os.kill, int(sys.argv[1]), 0),
    "no_network": fails(socket.socket, socket.AF_INET),
    "read_only_root": fails(open, "/usr/written", "w") and fails(os.chmod, "/usr/bin", 0o755),
}
print(*(name for name in found if found[name]))
"""


async def probe_traced_isolation(supervisors: JailSupervisors, base: Path, python: JailCommand) -> str:
    """Like `probe_isolation`, but for the tracer back end. `python` is a command that starts Python.

    Landlock cannot be observed from inside. It is listed if the kernel has it, as the tracer then requires it to work.
    """
    argv = (python.argv[0], "-c", TRACED_SCRIPT, str(max(3, os.getpid())))
    done = await supervisors.run(base, msgspec.structs.replace(python, argv=argv))
    supervisors.layers = tuple(done.output.decode(errors="replace").split())
    supervisors.layers += () if choose_own_backend().is_unconfined else ("landlock",)
    if lacking := [layer for layer in TRACED_LAYERS if layer not in supervisors.layers]:
        detail = done.log.decode(errors="replace").strip().rpartition("\n")[2][:200]
        detail = detail or f"it ended with {done.status.replace('_', ' ')}"
        return f"the self-test did not find these layers of protection: {', '.join(lacking)} ({detail})"
    return ""


async def probe_isolation(supervisors: JailSupervisors, base: Path, *, is_image: bool = False) -> str:
    """Test the sandbox by running a shell in it, and return which protections are missing, or an empty string.

    `supervisors` runs the jail, and its `layers` are set to the observed protections. If `is_image` is true, the
    directory `base` is a root file system with a shell. Otherwise it is mounted read-only, like a runtime. Raises
    WorldError or OSError if this machine fails.
    """
    network = os.stat("/proc/self/ns/net").st_ino
    root = "/" if is_image else RUNTIME
    script = SCRIPT.format(
        user=GUEST_ID, bounding_set=BOUNDING_SET, processes=PROCESSES_MAX, network=network, root=root
    )
    # The memory limit is high because, if network isolation is missing, all of the machine's sockets count as the
    # jail's memory. The test must still finish and report the missing layer.
    argv = (SHELL, "-c", script)
    limits = Limits(fuel=10**11, memory_bytes=2048 * MIB)
    if is_image:
        command = JailCommand(argv=argv, limits=limits, image=".", folder="/work")
    else:
        files = {SHELL: Path(SHELL).read_bytes(), **await asyncio.to_thread(read_shared_libraries, SHELL)}
        command = JailCommand(argv=argv, limits=limits, mounts=(JailMount(".", RUNTIME),), system_files=files)
    done = await supervisors.run(base, command)
    if done.status != RunStatus.SUCCESS:
        return f"the self-test ended as {done.status}"
    supervisors.layers = tuple(b"".join(file.content for file in done.files).decode().split())
    lacking = [layer for layer in LAYERS if layer not in supervisors.layers]
    return f"the self-test did not find these layers of protection: {', '.join(lacking)}" if lacking else ""


def read_shared_libraries(program: str) -> dict[str, bytes]:
    """Return the content of each shared library of a program, by path. Pass only a trusted one: `ldd` may run it."""
    listed = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    return {path: Path(path).read_bytes() for path in re.findall(r"(/\S+) \(0x", listed)}
