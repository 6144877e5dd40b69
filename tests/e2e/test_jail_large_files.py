"""Large inputs and results in the jail of the second native edition."""

import hashlib
import os
from pathlib import Path

import msgspec
import pytest
from tests.support.native_steps import files_of, run_task, steps_task

from quorate.errors import InvalidField
from quorate.execute.engine import Limits, Task
from quorate.model.codec import decode
from quorate.model.large_files import LARGE_RESULTS_FILE, LargeFiles, LocalFile
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

LARGE_BYTES = 65 * MIB


def task_of(script: str, results: Path | None = None, **limits: int) -> Task:
    wanted = {"memory_bytes": 8 << 30, "fuel": 10**13, "run_ms": 600_000, "output_bytes": 200 * MIB, **limits}
    task = steps_task(["main.py"], {"main.py": script})
    return msgspec.structs.replace(task, limits=Limits(allows_large=True, **wanted), result_folder=str(results or ""))


def with_local_files(task: Task, folder: Path, contents: dict[str, bytes]) -> Task:
    files = []
    for path, content in sorted(contents.items()):
        source = folder / path
        source.parent.mkdir(parents=True, exist_ok=True)
        source.write_bytes(content)
        source.chmod(0o600)
        files.append(LocalFile(path, str(source), len(content), source.stat().st_mtime_ns))
    return msgspec.structs.replace(task, local_files=tuple(files))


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
