"""The files of a job with `scratch_bytes` are on the provider's disk, where a watch limits them."""

import asyncio
import os
import shutil
import struct
import tempfile
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.native_steps import run_task, steps_task

from quorate.errors import QuotaReached
from quorate.execute.engine import Execution, Limits
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.sandbox import disk_tree, disk_trial
from quorate.model.program import NATIVE_DISK
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

MORE_THAN_ANY_DISK = 2**60


@pytest.fixture
def folder() -> Iterator[Path]:
    """The usual temporary directory may lie in memory."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        yield Path(name)


def run_script(script: str, folder: Path, **limits: int) -> Execution:
    usual = {"memory_bytes": 64 * MIB, "fuel": 10**13, "run_ms": 600_000, "output_bytes": 200 * MIB}
    task = steps_task(["main.py"], {"main.py": script})
    given = Limits(allows_large=True, **(usual | limits))
    return run_task(msgspec.structs.replace(task, limits=given, result_folder=str(folder)))


def test_files_above_the_memory_limit_are_written_and_a_large_result_is_moved(folder):
    script = """
import os
with open("/tmp/temporary", "wb") as file:
    os.posix_fallocate(file.fileno(), 0, 20 * 2**20)
with open("/tmp/sparse", "wb") as file:
    file.truncate(2**40)
with open("result", "wb") as file:
    for _ in range(70):
        file.write(bytes(2**20))
print(os.path.getsize("/tmp/temporary") >> 20)
"""
    done = run_script(script, folder, scratch_bytes=100 * MIB)
    assert (done.status, done.output) == ("success", b"20\n"), done
    assert done.memory_peak_bytes < 64 * MIB < done.disk_peak_bytes
    assert {path.name: path.stat().st_size for path in folder.iterdir()} == {"result": 70 * MIB}


@pytest.mark.parametrize(
    "script",
    [
        "open('/tmp/file', 'wb').write(bytes(9 * 2**20))",
        "import tempfile\nfile = tempfile.TemporaryFile()\nfile.write(bytes(9 * 2**20))\nwhile True: pass",
    ],
    ids=["at the end", "deleted but open"],
)
def test_a_run_above_its_limit_fails_without_a_result(script, folder):
    done = run_script(script, folder, scratch_bytes=8 * MIB, run_ms=120_000)
    assert (done.status, done.files) == ("scratch_limit", ())
    assert list(folder.iterdir()) == []


def test_a_directory_that_a_group_shares_looks_like_any_other(folder):
    script = """
import os
os.umask(0o027)
os.makedirs("new/inner")
open("new/file", "w").close()
for path in (".", "/tmp", "new", "new/inner", "new/file"):
    print(oct(os.stat(path).st_mode), os.stat(path).st_gid)
"""
    in_memory = run_script(script, folder)
    if os.geteuid() == 0:
        os.chown(folder, -1, 4242)
    folder.chmod(0o2775)
    # A default access control list in the kernel's format: a version, and the rights of owner, group and others.
    entries = (struct.pack("<HHi", tag, rights, -1) for tag, rights in ((1, 7), (4, 7), (32, 5)))
    os.setxattr(folder, "system.posix_acl_default", struct.pack("<I", 2) + b"".join(entries))
    on_disk = run_script(script, folder, scratch_bytes=8 * MIB)
    assert (on_disk.status, on_disk.output) == ("success", in_memory.output)
    assert on_disk.disk_peak_bytes > 0
    assert b"0o40750" in on_disk.output


def test_the_copy_of_a_sparse_result_leaves_the_reserve_free(folder):
    """Other tests use the same disk, so both the start and the copy are far from the reserve."""
    free_bytes = min(shutil.disk_usage(folder).free, 16 * 1024 * MIB)
    script = f"import os\nopen('a', 'wb').truncate({free_bytes})\nos.link('a', 'b')"
    reserve_bytes = shutil.disk_usage(folder).free - free_bytes // 2
    done = run_script(script, folder, scratch_bytes=8 * MIB, output_bytes=2**36, reserve_bytes=reserve_bytes)
    assert (done.status, done.files) == ("scratch_limit", ())
    assert {path.name: path.stat().st_size for path in folder.iterdir()} == {"a": 0}, "the copy stops before it writes"


def test_one_call_cannot_allocate_the_disk(folder):
    script = """
import ctypes, os
libc = ctypes.CDLL(None, use_errno=True)
file = os.open("/tmp/file", os.O_CREAT | os.O_WRONLY)
for mode, offset, size in ((0, 0, 2**21 - 1), (3, 0, 2**30), (0, 0, 2**21), (1, 0, 2**32), (0, 4096, 1)):
    failed = libc.fallocate(file, mode, ctypes.c_long(offset), ctypes.c_long(size))
    print(ctypes.get_errno() if failed else 0)
"""
    assert run_script(script, folder, scratch_bytes=8 * MIB).output.split() == [b"0", b"0", b"95", b"95", b"95"]


def test_a_full_disk_refuses_a_run_and_fails_one_that_has_begun(folder, monkeypatch):
    limits = {"scratch_bytes": 8 * MIB, "reserve_bytes": MORE_THAN_ANY_DISK}
    with pytest.raises(QuotaReached, match="disk full"):
        run_script("print('done')", folder, **limits)
    monkeypatch.setattr(disk_tree, "has_reserve", lambda *_: True)  # only here, and not in the supervisor
    done = run_script("print('done')", folder, **limits)
    assert (done.status, done.output) == ("scratch_limit", b"")


@pytest.mark.parametrize(("place", "offered"), [("/var/tmp", (NATIVE_DISK,)), ("/dev/shm", ())])
def test_a_provider_offers_only_a_disk_that_passes_the_trial(place, offered, monkeypatch):
    async def try_folder(root: Path) -> tuple[str, ...]:
        engine = OfferedScripts(STORE, 1, 1000, is_local=True)
        try:
            return await disk_trial.try_disk(NATIVE_DISK, root, engine._run_disk_trial)
        finally:
            await engine.close()

    monkeypatch.setattr(disk_tree, "has_reserve", lambda *_: True)  # /dev/shm may be small
    with native_visible(), tempfile.TemporaryDirectory(dir=place) as name:
        assert asyncio.run(try_folder(Path(name))) == offered
        assert list(Path(name).iterdir()) == []
