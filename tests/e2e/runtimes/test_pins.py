"""The pins, seen from scripts: each behaves as under plain Python, and writes the same bytes on another processor."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from tests.support.programs.emulated import IS_EMULATED, emulated
from tests.support.programs.native import STORE, native_visible, run_native

from quorate.execute.determinism.pinning import FOLDER, GLIBC_MIN, pinned
from quorate.execute.native import command
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.rootfs import tool_wheels
from quorate.execute.native.selftest import self_test
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.wheel_lock import WheelLock

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]

RANDOM = """
import ctypes, os, random, subprocess, sys, tempfile, threading, uuid
libc = ctypes.CDLL("libc.so.6")
libc.getauxval.restype = ctypes.c_void_p
drawn = [os.urandom(8), random.random(), uuid.uuid4(), tempfile.mkdtemp(), ctypes.string_at(libc.getauxval(25), 16)]
drawn += [open(f"/dev/{name}", "rb").read(1 << 20)[-8:] for name in ("urandom", "urandom", "random")]
for make in (libc.mkstemp64, libc.mkdtemp):
    make(path := ctypes.create_string_buffer(b"/tmp/XXXXXX"))
    drawn.append(os.path.exists(path.value) and path.value)
of_threads = {}
threads = [threading.Thread(target=lambda i=i: of_threads.update({i: os.urandom(8)})) for i in range(3)]
[thread.start() for thread in threads], [thread.join() for thread in threads]
drawn += [of_threads[i] for i in range(3)]
for _ in range(2):
    ours, theirs = os.pipe()
    os.fork() or os._exit(os.write(theirs, os.urandom(8)))
    drawn.append(os.read(ours, 8))
child = [sys.executable, "-I", "-c", "import hashlib, os; print(os.urandom(8), hash('a'), object())"]
children = [subprocess.Popen(child, env={}, stdout=-1) for _ in range(2)]
drawn += [child.communicate()[0] for child in children]
drawn += [subprocess.check_output("head -c 8 < /dev/urandom", shell=True) for _ in range(2)]
assert all(drawn) and len(set(drawn)) == len(drawn)
print(drawn)
"""
WAITS = """
import asyncio, contextlib, multiprocessing, queue, select, subprocess, threading, time
from concurrent.futures import ThreadPoolExecutor
def joined(thread):
    thread.start()
    thread.join()
def spin():
    end = time.time() + 0.1
    while time.time() < end: pass
held = threading.Lock()
held.acquire()
for index, wait in enumerate([
    lambda: time.sleep(0.1),
    lambda: held.acquire(timeout=0.1),
    lambda: queue.Queue().get(timeout=0.1),
    lambda: queue.SimpleQueue().get(timeout=0.1),
    lambda: multiprocessing.Semaphore(0).acquire(timeout=0.1),
    lambda: select.select([], [], [], 0.1),
    lambda: asyncio.run(asyncio.wait_for(asyncio.sleep(60), 0.1)),
    lambda: joined(multiprocessing.Process(target=time.sleep, args=(0.1,))),
    lambda: joined(threading.Timer(0.1, int)),
    lambda: ThreadPoolExecutor().submit(time.sleep, 0.1).result(60),
    lambda: subprocess.run(["sleep", "0.1"], timeout=60),
    spin,
]):
    began = time.perf_counter()
    with contextlib.suppress(queue.Empty, TimeoutError):
        wait()
    print(took := time.perf_counter() - began)
    assert 0.1 <= took < 0.11, (index, took)
"""
STOP_WATCHES = """
import ctypes, datetime, os, resource, threading, time
from concurrent.futures import ThreadPoolExecutor
steady = ctypes.CDLL("libstdc++.so.6")._ZNSt6chrono3_V212steady_clock3nowEv
steady.restype = ctypes.c_int64
clocks = [time.time, time.monotonic, time.process_time, datetime.datetime.now, steady, lambda: resource.getrusage(0)]
with ThreadPoolExecutor(1) as pool:
    for clock in clocks:
        readings = [clock(), pool.submit(lambda: clock()).result(), clock()]
        assert readings[0] < readings[1] < readings[2], readings
        print(readings)
    busy = pool.submit(lambda: sum(i for i in range(300_000)))
    print(sum(i for i in range(300_000)), busy.result(60), time.time(), os.times())
assert int(time.time()) == 1_790_000_000
"""
FILES = """
import filecmp, os, pathlib, shutil, subprocess, time
for name in "mzab":
    pathlib.Path(f"{name}.py").write_text(f"name = {name!r}")
    assert __import__(name).name == name
assert os.listdir() == ["a.py", "b.py", "m.py", "main.py", "z.py"]
assert sorted(os.listdir(), key=os.path.getmtime) == ["main.py", "m.py", "z.py", "a.py", "b.py"]
assert not filecmp.cmp("a.py", "b.py") and not os.path.samefile("a.py", "b.py")
assert all(entry.inode() == entry.stat().st_ino for entry in os.scandir())
for moment in (0, 10**9, int(time.time()) + 5):
    os.utime("a.py", (moment, moment))
    assert os.path.getmtime(shutil.copy2("a.py", "c.py")) == moment
assert os.stat(os.__file__)[3::5] == (1, 1_790_000_000)
print([os.stat(path) for path in (".", "b.py", "/usr", os.__file__)], subprocess.check_output(["stat", "b.py"]))
"""
MACHINE = """
import faulthandler, mmap, os, signal, threading
faulthandler.enable()
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
import hashlib  # OpenSSL asks for the processor
assert os.cpu_count() == os.process_cpu_count() == open("/proc/cpuinfo").read().count("x86-64-v3") == 1
assert os.sysconf("SC_PHYS_PAGES") == 1 << 18 and os.uname().release == "5.14.0"
assert int(open("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").read()) == 2 << 20
growing = bytearray()
for step in range(40):
    growing += bytes([step]) * 100_000
assert growing[::100_000] == bytes(range(40))
print({object() for _ in range(9)}, {int, str, mmap.mmap}, id(bytes(1000)), id(bytes(9 << 20)), threading.get_ident())
shared = mmap.mmap(-1, 10)
os.waitpid(os.fork() or os._exit(shared.write(b"child")), 0)
assert shared[:5] == b"child"
"""
SCRIPTS = {"random": RANDOM, "waits": WAITS, "stop watches": STOP_WATCHES, "files": FILES, "machine": MACHINE}
ASKS_EARLY = r"""
#include <cpuid.h>
#include <stdio.h>
static unsigned model(void) { unsigned a, b, c, d; __cpuid(1, a, b, c, d); return a; }
static unsigned in_resolver, in_constructor;
static void *resolve(void) { in_resolver = model(); return model; }
unsigned chosen(void) __attribute__((ifunc("resolve"), visibility("hidden")));
__attribute__((constructor)) static void begin(void) { in_constructor = model(); }
__attribute__((visibility("hidden"))) extern unsigned by_hand(void), table[];
__asm__(".text; by_hand: push %rbx; mov $1, %eax; cpuid; pop %rbx; ret; table: .long 0x1234a20f, 0");
void show(void) { printf("%x %x %x %x %x %x ", in_resolver, in_constructor, chosen(), by_hand(), *table, 0xa20f); }
"""
REWRITES = """
import cpuid, os, pathlib, random
print(cpuid.rewrite("libasks.so") > 0, cpuid.rewrite("asks") > 0, cpuid.rewrite("asks"), flush=True)
whole = pathlib.Path("whole").read_bytes()
os.system("env -i ./asks; /lib64/ld-linux-x86-64.so.2 ./asks")
for attempt in range(500):
    broken = bytearray(whole if attempt % 5 else whole[: random.randrange(len(whole))])
    for _ in range(len(broken) // 200):
        broken[random.randrange(len(broken))] = random.randrange(256)
    pathlib.Path("/tmp/broken").write_bytes(broken)
    cpuid.rewrite("/tmp/broken")
    assert os.path.getsize("/tmp/broken") == len(broken)
"""


@pytest.fixture(autouse=True)
def newest_shim(monkeypatch: pytest.MonkeyPatch) -> None:
    """The scripts run without a starter, as in the first edition. Its shim is frozen, so they test the newest one."""
    monkeypatch.setattr(command, "pinned", partial(pinned, edition=NEWEST_EDITION.number))


def printed(source: str, **options) -> str:
    done = run_native(source, **options)
    assert (done.status.name, done.log.decode()) == ("SUCCESS", ""), done.log.decode()
    return done.output.decode()


@pytest.mark.parametrize("name", SCRIPTS)
def test_another_processor_prints_the_same(name: str) -> None:
    here = printed(SCRIPTS[name] + IS_EMULATED)
    with emulated():
        there = printed(SCRIPTS[name] + IS_EMULATED)
    assert here.removesuffix("False\n") + "True\n" == there


def test_the_emulator_also_runs_the_programs_that_a_script_starts() -> None:
    source = "import os; os.system('python3 child.py')"
    with emulated():
        assert printed(source, files={"child.py": IS_EMULATED.encode()}) == "True\n"


def test_timeouts_come_neither_early_nor_never() -> None:
    source = """
import select, signal, subprocess, threading, time
done = threading.Event()
threading.Timer(0.3, done.set).start()
end = time.monotonic() + 5
while not done.is_set() and time.monotonic() < end: pass
print(done.is_set())
for command, output in (("exec sleep 60", None), ("exec yes", subprocess.PIPE)):
    try:
        subprocess.run(command, shell=True, stdout=output, timeout=0.01)
    except subprocess.TimeoutExpired:
        print("expired")
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.02, 0.02)
print(time.sleep(0.1), select.select([], [], [], 0.1), threading.Event().wait(0.1))
signal.alarm(0)
"""
    assert printed(source, run_ms=30_000) == "True\nexpired\nexpired\nNone ([], [], []) False\n"


def test_a_null_pointer_gets_the_error_of_the_kernel_instead_of_a_crash() -> None:
    """The OpenBLAS of numpy 1.15 makes the first of these calls while it is loaded."""
    source = """
import ctypes, errno, threading
libc = ctypes.CDLL(None, use_errno=True)
SYS_CLOCK_GETTIME, SYS_GETRANDOM, AT_FDCWD, TIMER_ABSTIME = 228, 318, -100, 1
for name, *arguments in [
    ("sched_getaffinity", 0, 128, None), ("sysinfo", None), ("uname", None), ("getrusage", 0, None),
    ("getrandom", None, 8, 0), ("getentropy", None, 8), ("nanosleep", None, None),
    ("statx", AT_FDCWD, b"/", 0, 0, None), ("stat", b"/", None),
    ("syscall", SYS_CLOCK_GETTIME, 0, None), ("syscall", SYS_GETRANDOM, None, 8, 0),
]:
    ctypes.set_errno(0)
    assert (libc[name](*arguments), ctypes.get_errno()) == (-1, errno.EFAULT), name
assert libc.pthread_getaffinity_np(ctypes.c_ulong(threading.get_ident()), 128, None) == errno.EFAULT
assert libc.clock_nanosleep(0, TIMER_ABSTIME, None, None) == errno.EFAULT
print(libc.getrandom(None, 0, 0))
"""
    assert printed(source) == "0\n"


def test_random_numbers_are_chacha20() -> None:
    def stream(key: bytes, nonce: int, size: int) -> bytes:
        cipher = Cipher(algorithms.ChaCha20(key, bytes(8) + nonce.to_bytes(8, "little")), None)
        return cipher.encryptor().update(bytes(size))

    words = printed("import os; print(open('/dev/job/pins', 'rb').read(32).hex(), os.urandom(200).hex())").split()
    seed, drawn = map(bytes.fromhex, words)
    assert drawn in stream(stream(seed, 3, 32), 0, 4096)


def test_an_instruction_that_is_really_invalid_still_ends_the_script() -> None:
    done = run_native("import faulthandler; faulthandler.enable()" + IS_EMULATED.replace("0fa2", "0f0b"))
    assert (done.exit_code, done.log.splitlines()[0]) == (132, b"Fatal Python error: Illegal instruction")


def test_cpuid_is_answered_before_any_constructor_and_constants_stay(tmp_path: Path) -> None:
    pytest.importorskip("ziglang")
    (tmp_path / "library.c").write_text(ASKS_EARLY)
    (tmp_path / "main.c").write_text(ASKS_EARLY.replace("show", "own") + "void show(); int main() { show(); own(); }")
    compiler = [sys.executable, "-m", "ziglang", "cc", "-target", f"x86_64-linux-gnu.{GLIBC_MIN}", "-O1", "-s"]
    for words in ("-shared library.c -o libasks.so", "main.c -L. -lasks -Wl,-rpath,/.job -o asks"):
        subprocess.run([*compiler, "-rtlib=none", *words.split()], cwd=tmp_path, check=True)
    files = {path.name: path.read_bytes() for path in (tmp_path / "asks", tmp_path / "libasks.so", FOLDER / "cpuid.py")}
    output = printed(REWRITES, lock=WheelLock(tuple(tool_wheels())), files={"whole": files["asks"], **files})
    assert output == "True True 0\n" + 4 * "306c3 306c3 306c3 306c3 1234a20f a20f "


def self_test_fault() -> str:
    async def story() -> str:
        with JailSupervisors() as supervisors:
            return await self_test(STORE, supervisors)

    with native_visible():
        return asyncio.run(story())


def test_the_self_test_passes_on_both_processors() -> None:
    assert self_test_fault() == ""
    with emulated():
        assert self_test_fault() == ""


def test_the_self_test_refuses_a_processor_that_is_too_old() -> None:
    with emulated("Nehalem"):
        assert self_test_fault().startswith("Python does not run in the jail")


def test_the_built_files_match_their_sources() -> None:
    pytest.importorskip("ziglang")
    subprocess.run([sys.executable, ROOT / "scripts/shim.py", "--check"], check=True)


def test_a_module_whose_name_begins_like_a_polling_one_has_the_usual_clock() -> None:
    source = "import time; __name__ = 'queue_sim'; began = time.time(); time.sleep(0.01); print(time.time() - began)"
    assert float(run_native(source).output) >= 0.01


def test_many_files_keep_their_order_in_time_and_can_be_open_together() -> None:
    source = "import os; os.chdir('/tmp'); held = [open(f'h{n}', 'w') for n in range(900)]\n"
    source += "for n in range(9000): open(str(n), 'w').close()\nprint(max(os.listdir(), key=os.path.getmtime))"
    assert run_native(source).output == b"8999\n"


def test_the_sleep_of_a_child_does_not_count_twice_towards_its_timeout() -> None:
    source = "import subprocess; began = subprocess._time(); subprocess.run(['sleep', '2'], timeout=600)\n"
    source += "__name__ = 'subprocess'; print(subprocess._time() - began)"
    began = time.monotonic()
    assert 2 <= float(run_native(source).output) <= time.monotonic() - began
