"""Large inputs and results in the jail of the second native edition."""

import hashlib
import os
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.large_inputs import with_data_set, with_local_files
from tests.support.programs.native_steps import files_of, run_task, steps_task

from quorate.errors import InvalidField
from quorate.execute.engine import Limits, Task
from quorate.execute.native import data_sets, local_files
from quorate.execute.sandbox.run import TOO_MUCH_PRINTED, UNCHANGEABLE_INPUT
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFiles
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

LARGE_BYTES = 65 * MIB


@pytest.fixture
def disk_folder() -> Iterator[Path]:
    """The usual temporary folder may lie in memory."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        yield Path(folder)


def task_of(script: str, results: Path | None = None, **limits: int) -> Task:
    wanted = {"memory_bytes": 8 << 30, "fuel": 10**13, "run_ms": 600_000, "output_bytes": 200 * MIB, **limits}
    task = steps_task(["main.py"], {"main.py": script})
    return msgspec.structs.replace(task, limits=Limits(allows_large=True, **wanted), result_folder=str(results or ""))


def test_a_failed_run_stores_its_large_files_and_cannot_forge_their_list(tmp_path):
    script = f"""
import os
os.makedirs("out/a b")
with open("out/a b/sparse", "wb") as file:
    file.truncate({LARGE_BYTES})
os.link("out/a b/sparse", "twin")
os.symlink("/usr/bin/python3", "link")
open("small", "w").write("s")
os.makedirs(".packages", exist_ok=True)
open("{LARGE_RESULTS_FILE}", "w").write("forged")
raise SystemExit(3)
"""
    done = run_task(task_of(script, tmp_path))
    assert (done.status, done.exit_code) == ("nonzero_exit", 3), done
    files = files_of(done)
    listed = decode(files.pop(LARGE_RESULTS_FILE), LargeFiles).files
    zeros = hashlib.sha256(bytes(LARGE_BYTES)).digest()
    assert [(file.path, file.size_bytes, file.sha256) for file in listed] == [
        ("out/a b/sparse", LARGE_BYTES, zeros),
        ("twin", LARGE_BYTES, zeros),
    ]
    assert files == {"small": b"s"}
    stored = sorted(path for path in tmp_path.rglob("*") if not path.is_dir())
    assert stored == [tmp_path / file.path for file in listed]
    assert {(path.stat().st_size, path.stat().st_uid, path.stat().st_nlink) for path in stored} == {
        (LARGE_BYTES, os.geteuid(), 1)
    }


def test_local_files_are_mounted_and_nothing_beside_them_is_seen(tmp_path):
    script = """
import glob, os
for path in sorted(glob.glob("data/*")):
    print(path, open(path).read())
print(open("/proc/self/mountinfo").read().count("/dev/job/data/data/"), len(os.listdir("/dev/job/data/data")))
"""
    task = with_local_files(task_of(script), tmp_path, {"data/a, b:c": b"1", "data/z": b"2"})
    (tmp_path / "data/secret").write_text("3")
    done = run_task(task)
    assert done.output == b"data/a, b:c 1\ndata/z 2\n2 2\n", done
    (tmp_path / "data/z").write_text("longer")
    with pytest.raises(InvalidField, match="data/z was changed"):
        run_task(task)


INPUTS = {f"data/{name}": name.encode() * 3 for name in ("append", "cut", "gone", "keep", "move", "new", "update")}
PLAIN_FILES = """
import glob, os, pathlib, shutil, subprocess, tempfile
names = sorted(os.listdir("data"))
assert [path for _, _, paths in os.walk("data") for path in paths] == names == os.listdir("data")
assert all(entry.is_file(follow_symlinks=False) for entry in os.scandir("data"))
assert pathlib.Path("data/keep").resolve().parent == pathlib.Path.cwd() / "data" and os.access("data/keep", os.W_OK)
assert subprocess.check_output("test ! -L data/keep && grep -rl keep data", shell=True) == b"data/keep\\n"
with open(os.open("data/keep", os.O_RDONLY | os.O_NOFOLLOW)) as file:
    assert os.fstat(file.fileno()) == os.lstat("data/keep")
os.utime("data/keep", (5, 5))
os.chmod("data/keep", 0o640)
assert os.stat(shutil.copy2("data/keep", "/tmp/tmpcopy"))[::8] == (0o100640, 5)
open("data/keep", "r+").close()
subprocess.run("echo 1 >> data/append & echo 1 >> data/append; wait", shell=True, check=True)
os.truncate("data/cut", 2)
os.remove("data/gone")
os.rename("data/move", "moved")
os.symlink("data/new", "link")
pathlib.Path("link").write_text("newnewnew")
os.remove("link")
with open("data/update", "r+") as file:
    file.write("U")
for number in range(300):  # a disk gives each the inode of the one before
    with tempfile.NamedTemporaryFile() as file, tempfile.TemporaryDirectory() as folder:
        print(os.stat(file.name).st_ino, os.stat(folder).st_ino, os.stat(folder).st_mtime_ns)
    pathlib.Path(f"/tmp/tmp{number}.py").touch()
    print(os.stat("/tmp").st_mtime_ns)
for path in (".", "/", "data", "moved", *glob.glob("data/*")):
    print(path, os.lstat(path), os.lstat(path).st_mtime_ns, os.statvfs(path))
"""


def on_disk(task: Task) -> Task:
    return msgspec.structs.replace(task, keeps_files_on_disk=True)


def test_large_inputs_behave_as_plain_files_wherever_they_and_the_tree_lie(tmp_path, disk_folder):
    task = task_of(PLAIN_FILES, disk_folder)
    local = with_local_files(task, tmp_path, INPUTS)
    first, *others = (run_task(one) for one in (with_data_set(task, INPUTS), local, on_disk(local)))
    assert first.status == "success", first.log.decode()
    assert files_of(first) == {
        "data/append": b"appendappendappend1\n1\n",
        "data/cut": b"cu",
        "data/new": b"newnewnew",
        "data/update": b"Updateupdateupdate",
        "moved": b"movemovemove",
    }
    for other in others:
        assert (other.log, other.output.splitlines(), other.files) == (
            first.log,
            first.output.splitlines(),
            first.files,
        )
    assert {path: (tmp_path / path).read_bytes() for path in INPUTS} == INPUTS
    assert list(disk_folder.iterdir()) == []


def test_files_on_disk_and_mapped_inputs_do_not_count_as_memory(tmp_path, disk_folder):
    script = """
import mmap, os
with open("input", "rb") as source, mmap.mmap(source.fileno(), 0, prot=mmap.PROT_READ) as mapped:
    with open("output", "wb") as target:
        target.write(mapped)
os.utime("output", (5, 5))
os.makedirs("/tmp/tmplocked/inner")
os.chmod("/tmp/tmplocked", 0)
"""
    task = task_of(script, disk_folder, memory_bytes=60 * MIB)
    task = with_local_files(task, tmp_path, {"input": bytes(LARGE_BYTES)})
    assert run_task(task).status == "memory_limit"
    done = run_task(on_disk(task))
    assert done.status == "success", done
    assert done.disk_peak_bytes > LARGE_BYTES > done.memory_peak_bytes
    [stored] = disk_folder.iterdir()
    status = stored.stat()
    assert (stored.name, status.st_size, status.st_mode, status.st_uid) == (
        "output",
        LARGE_BYTES,
        0o100644,
        os.geteuid(),
    )
    assert status.st_mtime < 2**32


def test_an_input_above_the_output_limit_can_be_queried_and_not_updated(tmp_path):
    with closing(sqlite3.connect(tmp_path / "made")) as database:
        database.executescript("create table t(n); insert into t values (7)")
    script = """
import sqlite3
database = sqlite3.connect("base")
print(database.execute("select n from t").fetchall())
database.execute("delete from t")
"""
    task = with_local_files(task_of(script, output_bytes=4000), tmp_path, {"base": (tmp_path / "made").read_bytes()})
    done = run_task(task)
    assert (done.exit_code, done.output, files_of(done)) == (1, b"[(7,)]\n", {}), done
    assert done.log.endswith(UNCHANGEABLE_INPUT)


def test_standard_output_keeps_its_bound_and_large_files_need_a_folder():
    done = run_task(task_of(f"for _ in range(65): print(end='x' * {MIB})"))
    assert (done.status, done.log) == ("output_limit", TOO_MUCH_PRINTED)
    assert run_task(task_of(f"open('big', 'w').truncate({LARGE_BYTES})")).status == "output_limit"


def test_an_input_that_changes_during_the_run_stops_it(tmp_path, monkeypatch):
    def mount_and_change(folder, files):
        mounted = local_files.mount_files(folder, files)
        os.utime(tmp_path / "a", (5, 5))
        return mounted

    monkeypatch.setattr(data_sets, "mount_files", mount_and_change)
    with pytest.raises(InvalidField, match="a was changed"):
        run_task(with_local_files(task_of(""), tmp_path, {"a": b"1"}))


def test_an_input_that_is_not_mounted_is_copied(tmp_path, monkeypatch):
    monkeypatch.setattr(local_files, "MOUNTS_MAX", 1)
    script = "import os; print([(open(name).read(), os.stat(name).st_mode) for name in 'ab'])"
    done = run_task(with_local_files(task_of(script), tmp_path, {"a": b"1", "b": b"22"}))
    assert done.output == b"[('1', 33188), ('22', 33188)]\n", done
