"""`quorate run --here` reads and writes more than 64 MiB without a node and without a size option."""

import gc
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.api.error_codes import exit_code
from quorate.cli.main import main
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.local import local_result_folder
from quorate.client.local.local_run import pack_for_this_machine, run_here
from quorate.client.local.machine_limits import with_machine_limits
from quorate.errors import InvalidField
from quorate.model.units import MIB
from quorate.publishing.projects.project_bundles import ProjectBundleMaker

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


CHANGES_A_BYTE = "with open('big.bin', 'r+b') as file:\n    file.write(bytes([open('big.bin', 'rb').read(1)[0] + 1]))"


def read_first_byte() -> int:
    with open("big.bin", "rb") as file:
        return file.read(1)[0]


def test_a_result_that_replaces_a_large_input_gives_a_bundle_that_reruns() -> None:
    done = run_command(CHANGES_A_BYTE, "--file", "big.bin", "--out", ".", "--bundle", "study.zip")
    assert ("replaced big.bin" in done.stderr, read_first_byte()) == (True, 1)
    again = quorate(Path("none"), "rerun", "study.zip", "--out", ".", timeout_s=300)
    assert (again.returncode, read_first_byte()) == (0, 1), again.stderr
    for path in Path("study.large").iterdir():
        path.unlink()


def test_the_results_are_saved_although_their_bundle_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: object) -> None:
        raise InvalidField("no bundle was written", field="bundle")

    monkeypatch.setattr(ProjectBundleMaker, "publish_run", refuse)
    write({"job.py": f"{CHANGES_A_BYTE}\nopen('other.txt', 'w')"})
    code = main(["run", "job.py", "--file", "big.bin", "--out", ".", "--bundle", "study.zip"])
    assert (code, read_first_byte()) == (exit_code(InvalidField("")), 0), "the next try needs the same input"
    assert Path("other.txt").exists()


def test_sigterm_removes_the_files_of_a_run() -> None:
    write({"job.py": "open('out.bin', 'w').write('x')\nprint('begun', flush=True)\nwhile True: pass"})
    source = (
        "import pathlib, sys\nfrom quorate.cli.main import main\n"
        "from quorate.client.local import local_result_folder\n"
        "local_result_folder._choose_parent = lambda destination: pathlib.Path('waiting').absolute()\n"
        "sys.exit(main(['run', '--here', 'job.py', '--runtime', 'native']))"
    )
    with subprocess.Popen([sys.executable, "-c", source], stdout=subprocess.PIPE) as command:
        seen = (command.stdout.readline(), Path("waiting").exists())
        command.send_signal(signal.SIGTERM)
    assert (seen, command.returncode, Path("waiting").exists()) == ((b"begun\n", True), 128 + signal.SIGTERM, False)


def test_what_a_killed_run_has_left_is_removed_before_the_disk_is_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_result_folder, "_choose_parent", lambda destination: Path("waiting").absolute())
    write({"job.py": COPIES, "waiting/killed/out.bin": "left"})
    with_machine_limits(pack_for_this_machine(builder_of(RunRequest(program="job.py", readers="")).build()))
    assert not Path("waiting/killed").exists()


def test_a_saved_result_is_not_reported_as_a_file_that_the_run_lacked() -> None:
    write({"data/a.txt": "a"})
    done = run_command("import os\nopen('data/a.txt', 'a').write('x')\nos.system('ls data')", "--dir", "data")
    assert (Path("data/a.txt").read_text(), "lacked" in done.stderr) == ("ax", False)


def test_a_native_function_may_write_more_than_a_job_returns_inline() -> None:
    source = f"""import quorate
def fill():
    open('out.bin', 'wb').write(bytes({LARGE_BYTES}))
quorate.job(here=True, runtime='native', out='.')(fill)()
"""
    write({"calls.py": source})
    done = subprocess.run([sys.executable, "calls.py"], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    assert os.path.getsize("out.bin") == LARGE_BYTES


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
