"""`quorate run --here` reads and writes more than 64 MiB without a node and without a size option."""

import gc
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.native import native_visible
from tests.support.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.local_run import run_here
from quorate.errors import InvalidField
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

LARGE_BYTES = 65 * MIB
COPIES = "import shutil\nshutil.copyfile('big.bin', 'copy.bin')"


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "none"))
    with Path("big.bin").open("wb") as file:
        file.seek(LARGE_BYTES - 3)
        file.write(b"end")
    with native_visible("python-small"):
        yield
    for path in tmp_path.glob("*.bin"):
        path.unlink()


def run_command(source: str, *options: str):
    write({"job.py": source})
    done = quorate(Path("none"), "run", "--here", "job.py", *options, timeout_s=300)
    assert done.returncode == 0, done.stderr
    return done


def test_a_large_input_is_found_and_a_large_result_is_saved() -> None:
    source = f"{COPIES}\nimport os\nprint(os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE') >> 20)"
    answer = json.loads(run_command(source, "--memory-mib", "8192", "--json").stdout)
    assert (answer["output"], answer["files"]) == ("8192\n", [{"path": "copy.bin", "place": "copy.bin", "how": "new"}])
    assert Path("copy.bin").read_bytes() == Path("big.bin").read_bytes()
    assert not list(Path().glob(".quorate*"))


def test_a_script_that_outgrows_webassembly_runs_again_natively() -> None:
    done = run_command(f"print('begun')\nopen('out.bin', 'wb').write(bytes({LARGE_BYTES}))")
    assert "it runs again natively" in done.stderr
    assert (done.stdout, os.path.getsize("out.bin")) == ("begun\n", LARGE_BYTES)


def test_webassembly_reads_a_path_as_a_data_set() -> None:
    write({"job.py": "file = open('big.bin', 'rb')\nfile.seek(-3, 2)\nprint(file.read(), open('z.txt').read())"})
    write({"z.txt": "next"})
    request = RunRequest(program="job.py", data=["big.bin", "z.txt"], runtime="python-small")
    assert run_here(builder_of(request).build()).elements[0].output == b"b'end' next\n"


def test_python_gets_large_files_until_it_drops_the_result_and_a_changed_input_is_refused() -> None:
    write({"job.py": COPIES})
    draft = builder_of(RunRequest(program="job.py", readers="")).build()
    ran = run_here(draft)
    folder, files = ran.result_folder.path, ran.elements[0].files
    del ran
    assert files["copy.bin"][LARGE_BYTES - 3 :] == b"end"
    del files
    gc.collect()
    assert not folder.exists()
    os.truncate("big.bin", LARGE_BYTES + 1)
    with pytest.raises(InvalidField, match=r"big\.bin was changed"):
        run_here(draft)
