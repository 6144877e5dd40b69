"""The walls and limits of the back end without namespaces. Each script aims only at what its test has set up."""

import os
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.programs.native import native_visible, run_native

from quorate.client.formatting.run_endings import program_error
from quorate.client.local.local_run import LIMITS_MAX
from quorate.execute import landlock
from quorate.execute.sandbox.backend import LANDLOCK_MIN, TRACER, VARIABLE
from quorate.execute.sandbox.traced_folder import PREFIX
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

START = """import contextlib, ctypes, os, signal, socket, threading, time
def attempt(action):
    try:
        action()
    except OSError:
        return "refused"
    return "allowed"
"""
TERMS = SimpleNamespace(
    job="", kind="native", memory_bytes_max=64 * MIB, fuel_max=10**9, run_ms_max=1000, output_bytes_max=MIB
)
FILLS = "open('a', 'wb').write(bytes(2**25))\nfor n in range(9): open(f'/tmp/{n}', 'wb').write(bytes(2**24))\n"
SPINS = "while True: pass"


@pytest.fixture(autouse=True)
def tracer(monkeypatch):
    monkeypatch.setenv(VARIABLE, TRACER)


@pytest.fixture
def outside(tmp_path):
    (path := tmp_path / "diary").write_text("private")
    path.chmod(0o644)
    return path


def answer(*actions, before=""):
    done = run_native(START + before + "".join(f"print(attempt(lambda: {action}))\n" for action in actions))
    assert done.status is RunStatus.SUCCESS, done
    return dict(zip(actions, done.output.decode().split(), strict=True))


def require_refused(*actions, before=""):
    assert answer(*actions, before=before) == dict.fromkeys(actions, "refused")


def test_no_path_leads_to_a_file_of_the_user(outside):
    ways = ["", "/" + "../" * 20, "/proc/self/root", "/proc/self/cwd/" + "../" * 20, "/proc/1/root", "/tmp/up"]
    ways += [f"/proc/{os.getpid()}/root", "/dev/fd/9/" + "../" * 20, "/dev/shm/../../../.."]
    uses = ["open({})", "open({}, 'a')", "os.stat({})", "os.chmod({}, 0)", "os.utime({})", "os.truncate({}, 0)"]
    uses += ["os.link({}, 'mine')", "os.rename({}, 'mine')", "os.unlink({})"]
    before = "os.symlink('../' * 20, '/tmp/up'); os.dup2(os.open('/tmp', os.O_RDONLY), 9)\n"
    require_refused(*(use.format(repr(f"{way}{outside}")) for way in ways for use in uses), before=before)
    assert (outside.read_text(), outside.stat().st_mode & 0o777) == ("private", 0o644)


def test_the_runtime_cannot_be_changed():
    require_refused(
        *("open(os.__file__, 'a')", "os.chmod(os.__file__, 0o777)", "os.utime(os.__file__)", "os.mkdir('/usr/a')"),
        *("os.fchmod(file, 0o777)", "open(f'/proc/self/fd/{file}', 'w')", "os.link(os.__file__, 'mine')"),
        *("os.truncate(os.__file__, 0)", "os.setxattr(os.__file__, 'user.a', b'')", "os.rename(os.__file__, 'mine')"),
        before="file = os.open(os.__file__, os.O_RDONLY)\n",
    )


@pytest.mark.skipif(landlock.abi() < LANDLOCK_MIN, reason="this kernel has no Landlock")
def test_a_race_with_the_translation_reads_nothing(outside):
    source = f"""{START}
os.mkdir("a"); open("a/diary", "w").close(); os.symlink({str(outside.parent)!r}, "b")
def swap():
    while True: ctypes.CDLL(None).syscall(316, -100, b"a", -100, b"b", 2)
if not os.fork(): swap()
seen = set()
for _ in range(5000):
    with contextlib.suppress(OSError): seen.add(open("a/diary").read())
print(seen)
"""
    assert run_native(source).output == b"{''}\n"


def test_a_program_that_covers_its_loader_gets_no_untranslated_call(outside):
    """The loader is at a fixed address, and a segment of the program replaces it with a call of chmod."""
    path = bytes(outside) + b"\0"
    code = bytes.fromhex("488d3d10000000 31f6 b85a000000 0f05 b83c000000 0f05") + path

    def build(segments, content):
        header = struct.pack("<7s9xHHIQQQIHHH6x", b"\x7fELF\2\1\1", 2, 62, 1, 0x400200, 64, 0, 0, 64, 56, len(segments))
        listed = b"".join(struct.pack("<IIQQQQQQ", *one, one[-1], 1) for one in segments)
        return (header + listed).ljust(0x200, b"\0") + content.ljust(0xE00, b"\x90")

    page = (1, 5, 0, 0x400000, 0, 0x1000)
    loader = build([page], bytes.fromhex("b83c000000 0f05"))
    # The task goes on after the two bytes of the injected call when its page is replaced.
    program = build([(3, 4, 0x400, 0, 0, 9), page], (b"\x90\x90" + code).ljust(0x200, b"\0") + b"./loader\0")
    source = "import os\nfor name in ('loader', 'program'): os.chmod(name, 0o755)\nos.execv('./program', ['program'])"
    done = run_native(source, files={"loader": loader, "program": program})
    assert (done.exit_code, outside.stat().st_mode & 0o777) == (128 + 9, 0o644)


def test_a_job_cannot_add_a_filter_of_its_own():
    source = """import ctypes, struct
libc = ctypes.CDLL(None)
allow = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7FFF0000))
program = struct.pack("HP", 1, ctypes.addressof(allow))
print(libc.prctl(22, 2, program), libc.syscall(317, 1, 0, program), libc.prctl(15, b"name"))
"""
    assert run_native(source).output == b"-1 -1 0\n"


def test_no_socket_of_the_user_can_be_reached(tmp_path):
    names = [str(tmp_path / "s"), f"\0{tmp_path}"]
    with socket.socket(socket.AF_UNIX) as one, socket.socket(socket.AF_UNIX) as other:
        for server, name in zip((one, other), names, strict=True):
            server.bind(name)
            server.listen()
        connections = (f"socket.socket(socket.AF_UNIX).connect({name!r})" for name in names)
        require_refused(*connections, "socket.socket()", "socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(name := str(tmp_path / "d"))
        require_refused(f"socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b'a', {name!r})")


def test_no_process_of_the_user_can_be_named():
    with subprocess.Popen(["sleep", "60"]) as other:
        try:
            require_refused(
                *(f"os.kill({other.pid}, 0)", f"os.killpg({os.getpgrp()}, 0)", "os.kill(-1, 0)"),
                *(f"os.getpgid({other.pid})", f"os.setpriority(os.PRIO_PROCESS, {other.pid}, 19)"),
                *(f"open('/proc/{other.pid}/environ')", "open('/proc/1/environ')", "open('/proc/1/mem', 'r+b')"),
            )
        finally:
            other.kill()


IGNORES_REFUSAL = "with contextlib.suppress(OSError):\n while True: os.fork() or time.sleep(30)\nos._exit(0)"


@pytest.mark.parametrize(
    ("source", "limits", "words"),
    [
        ("for _ in range(10): os.fork()\ntime.sleep(30)", {}, "more than 128 processes"),
        (IGNORES_REFUSAL, {}, "more than 128 processes"),
        ("kept = [b'x' * size for size in [2**20] * 999]", {"memory_bytes": 64 * MIB}, "pass --memory-mib"),
        (FILLS + SPINS, {"memory_bytes": 128 * MIB}, "pass --memory-mib"),
        (FILLS + SPINS, {"disk_bytes": MIB}, "increase --storage-mib"),
    ],
    ids=["processes", "ignored refusal", "memory", "files in memory", "disk"],
)
def test_a_limit_holds_and_the_error_has_the_fix(source, limits, words):
    done = run_native(START + source, run_ms=60_000, **limits)
    assert words in str(program_error(TERMS, LIMITS_MAX, done.status, done.exit_code, done.log, is_native=True))


def list_jails(folder):
    return list(folder.glob(f"{PREFIX}*"))


def wait_until(condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.05)


@pytest.fixture
def temporary(monkeypatch):
    """The path of `tmp_path` is too long for sockets."""
    (folder := Path(f"/var/tmp/tracer-{os.getpid()}")).mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    yield folder
    folder.rmdir()


def test_the_time_limit_ends_a_process_that_has_left_its_group(temporary):
    """Only the child spins. Two busy processes could exceed the job's one core, which gives another status."""
    done = run_native(f"{START}os.wait() if os.fork() else os.setsid()\nos.mkdir('a', 0)\n{SPINS}", run_ms=3000)
    assert done.status is RunStatus.WALL_CLOCK
    wait_until(lambda: not list_jails(temporary))


def test_nothing_outlives_a_killed_client(temporary):
    script = f"open('/a', 'w')\n{SPINS}"
    source = f"from tests.support.programs.native import run_native; run_native({script!r})"
    with native_visible(), subprocess.Popen([sys.executable, "-c", source]) as client:
        try:
            wait_until(lambda: list(temporary.glob("*/tree/a")))
            pid = os.readlink(list_jails(temporary)[0] / "proc/2")
        finally:
            client.kill()
    wait_until(lambda: not list_jails(temporary))
    assert not Path("/proc", pid).exists()
