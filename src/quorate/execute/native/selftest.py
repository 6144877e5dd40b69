"""The native sandbox's self-test. It checks isolation, and that a script prints the same here as on any machine."""

from __future__ import annotations

from quorate.errors import QuorateError
from quorate.execute.determinism.pinning import pinned
from quorate.execute.engine import Execution, Limits
from quorate.execute.native.command import LINKS, PYTHON
from quorate.execute.native.editions import EDITIONS, Edition
from quorate.execute.native.program import NO_PACKAGES
from quorate.execute.native.store import NativeStore
from quorate.execute.sandbox.backend import choose_own_backend, list_backend_files
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.selftest import probe_isolation, probe_traced_isolation
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.selftest_cache import environment_fingerprint, has_passed, note_pass, pass_note
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

LOST_FILES = "the runtime has lost files, as after a cleaning of the cache; fix: quorate runtime add native"
STARTED_MS = 1_700_000_000_000
PREAMBLE = """
import ctypes, math, os, time, zlib
libc = ctypes.CDLL(None)
libc.__x86_get_cpuid_feature_leaf.restype = ctypes.c_void_p
functions = (math.exp, math.log, math.sin, math.tan, math.atan, math.erf, math.lgamma, math.cbrt)
for name in "bca":
    os.mkdir(name)
"""
CHECKS = {
    "processor": (
        "ctypes.string_at(libc.__x86_get_cpuid_feature_leaf(0), 16).hex()",
        "c3060300000801000332d83efffb8b07",
    ),
    "digits": ("zlib.crc32(repr([f(x / 7) for f in functions for x in range(1, 500)]).encode())", "1548424132"),
    "random numbers": ("os.urandom(4).hex(), open('/dev/urandom', 'rb').read(4).hex()", "f7490eec 6c29ae94"),
    "clock": ("time.sleep(0.001) or time.time_ns()", "1700000000001400000"),
    "files": ("*os.listdir(), int(os.path.getmtime('a'))", "a b c 1700000000"),
    "machine": ("os.cpu_count(), os.sysconf('SC_PHYS_PAGES')", "1 65536"),
    "addresses": (
        "hex(id(int)), *(hex(id(bytes(size)) >> 28) for size in (9, 9000))",
        "0x1000009234e0 0x20000 0x18000",
    ),
    "stack": ("hex(ctypes.c_void_p.in_dll(libc, '__libc_stack_end').value >> 12)", "0x16fffffff"),
    # overlayfs cannot preserve inode numbers if the underlying file system uses all 64 bits for them.
    "inode numbers": (
        "{os.lstat(one).st_ino for one in os.scandir('/usr')} == {one.inode() for one in os.scandir('/usr')}",
        "True",
    ),
}
"""For each check, the expression that the test script prints and the expected line of output."""
LATER_LINES = {"clock": "1700000000158136677"}
"""The expected lines that change after the first edition. In later editions, the seed shifts the wall clock."""


async def self_test(store: NativeStore, supervisors: JailSupervisors) -> str:
    """Run the self-test, and return an error message, or "" if it passes."""
    try:
        return await _run_checks(store, supervisors)
    except (QuorateError, OSError) as error:
        return str(error) or type(error).__name__


async def self_test_once(store: NativeStore) -> str:
    """Run `self_test` for a client. A pass is cached until the machine restarts or the jail's back end changes."""
    if await store.is_damaged():
        return LOST_FILES
    backend = choose_own_backend().describe()
    note = pass_note("native")
    tested = environment_fingerprint(
        (), list_backend_files(store.folder), backend, store.root, *(edition.entry() for edition in EDITIONS)
    )
    if has_passed(note, tested):
        return ""
    with JailSupervisors(is_own=True) as supervisors:
        error = await self_test(store, supervisors)
    if not error:
        note_pass(note, tested)
    return error


async def _run_checks(store: NativeStore, supervisors: JailSupervisors) -> str:
    if await store.is_damaged():
        return LOST_FILES
    if not supervisors.is_traced and (error := await probe_isolation(supervisors, store.folder)):
        return error
    script = PREAMBLE + "".join(f"print({expression})\n" for expression, _ in CHECKS.values())
    async with store.environment(NO_PACKAGES, supervisors) as mounts:
        command = JailCommand(
            argv=(PYTHON, "-c", script),
            limits=Limits(fuel=10**11, memory_bytes=256 * MIB),
            started_ms=STARTED_MS,
            mounts=mounts,
            links=LINKS,
        )
        if supervisors.is_traced and (error := await probe_traced_isolation(supervisors, store.folder, command)):
            return error
        for edition in EDITIONS:
            done = await supervisors.run(store.folder, pinned(command, b"self-test", edition.number))
            if error := _check_output(done, edition):
                return error
    return ""


def _check_output(done: Execution, edition: Edition) -> str:
    lines = done.output.decode(errors="replace").splitlines()
    if done.status != RunStatus.SUCCESS or len(lines) != len(CHECKS):
        last_line = done.log.decode(errors="replace").strip().rpartition("\n")[2][:200]
        why = last_line or f"{done.status.value}, exit code {done.exit_code}"
        return f"Python does not run in the jail ({why}); fix: quorate runtime add native"
    for (subject, (_, usual)), line in zip(CHECKS.items(), lines, strict=True):
        expected = LATER_LINES.get(subject, usual) if edition.has_starter else usual
        if line != expected:
            return f"this machine would split votes: the test of {subject} gave {line[:80]}, not {expected}"
    return ""
