"""The steps of a job inside the jail: settings, shell scripts, and what a step has missed. None needs a package."""

from __future__ import annotations

import socket

import msgspec
import pytest
from tests.support.programs.emulated import emulated
from tests.support.programs.native import native_task
from tests.support.programs.native_steps import files_of, record_of, run_steps, run_task, steps_task

from quorate.errors import InvalidField, MalformedBytes
from quorate.execute.native.program import NO_PACKAGES
from quorate.execute.starter_packing import STARTER
from quorate.model.runs.run_settings import SETTINGS_FILE

pytestmark = pytest.mark.slow

PIPELINES = """
mkdir -p out; seq 1000 | shuf | sort -R | head -3 | tee out/drawn.txt
echo $RANDOM $(echo $RANDOM) $(mktemp); yes | head -1; date +%s.%N
"""
DRIVERS = {
    "script": "import os; os.system('python3 child.py')",
    "module": "import os; os.system('python3 -m absent one two')",
    "fork": "import multiprocessing; multiprocessing.Process(target=__import__, args=['absent']).start()",
}


def test_the_settings_decide_the_clock_and_the_random_numbers() -> None:
    def printed(started_ms: int, **settings) -> list[bytes]:
        task = steps_task(["a.sh"], {"a.sh": "date +%s; echo $RANDOM$RANDOM; od -An -N8 -tx8 /dev/urandom"}, **settings)
        return run_task(msgspec.structs.replace(task, started_ms=started_ms)).output.split()

    clock, *numbers = printed(1_700_000_000_000)
    assert clock == b"1700000000"
    assert printed(1_800_000_000_000, clock_ms=1_500_000_000_000) == [b"1500000000", *numbers]
    assert not set(printed(1_700_000_000_000, seed=bytes([1]) * 32)) & set(numbers)


@pytest.mark.parametrize("path", [STARTER, f"{STARTER}/inner.py"])
def test_a_job_cannot_bring_its_own_starter(path: str) -> None:
    done = run_steps(["a.py"], {"a.py": "print('step')", path: "print('own starter')"})
    assert (done.exit_code, done.output) == (0, b"step\n")


def test_a_lock_or_settings_that_do_not_fit_the_edition_are_refused() -> None:
    first, second = native_task(""), steps_task(["a.py"], {})
    for task, fault in (
        (msgspec.structs.replace(second, module=first.module), MalformedBytes),
        (msgspec.structs.replace(native_task("", NO_PACKAGES), entry=first.entry), MalformedBytes),
        (msgspec.structs.replace(second, workspace=first.workspace), InvalidField),
        (steps_task(["a.py"], {SETTINGS_FILE: b"\xc1"}), MalformedBytes),
    ):
        with pytest.raises(fault):
            run_task(task)


def test_pipelines_give_the_same_bytes_on_another_processor() -> None:
    here = run_steps(["a.sh"], {"a.sh": PIPELINES})
    with emulated():
        there = run_steps(["a.sh"], {"a.sh": PIPELINES})
    assert (here.exit_code, here.log, list(files_of(here))) == (0, b"", ["out/drawn.txt"])
    assert list(record_of(here)) == ["clock"]
    assert (there.output, there.files) == (here.output, here.files)


@pytest.mark.parametrize("shebang", ["#!/bin/bash -e", "#!/usr/bin/env -S sh -e"])
def test_the_log_names_the_step_that_failed_by_the_flags_of_its_first_line(shebang: str) -> None:
    files = {"a.py": "print(1)", "b.sh": f"{shebang}\necho $1; (exit 3); echo later"}
    done = run_steps(["a.py", "b.sh 2", "a.py"], files)
    assert (done.exit_code, done.output) == (3, b"1\n2\n")
    assert done.log == b"quorate: step 2 of 3 (b.sh) failed with exit code 3\n"


def test_a_shell_script_records_what_was_not_sent() -> None:
    script = 'cat in.csv; [ -f cache ]; echo > cache; echo > out/a.txt; echo "raw data"/*.csv; mkdir new; echo > new/a'
    done = run_steps(["a.sh"], {"a.sh": script})
    assert record_of(done) == {"missing": ["cache", "in.csv"], "folders": ["out"], "listed": ["raw data/*.csv"]}


@pytest.mark.parametrize(
    ("script", "said"),
    [
        ("absent | cat", "needs the program absent, which the job lacks; fix: install it in a conda environment"),
        ("env absent; true", "needs the program absent"),
        ("./absent; true", "needs the program ./absent, which the job lacks; fix: send it"),
        ("clang a.c; true", "needs the compiler clang"),
        ("stata-mp -b do a.do; true", "runs Stata, which needs a licence"),
        ("wget --version; true", "runs wget, but a job has no network"),
    ],
)
def test_a_shell_script_that_ignores_a_missing_program_fails(script: str, said: str) -> None:
    done = run_steps(["a.sh"], {"a.sh": script})
    assert done.exit_code == 1
    assert done.log.decode().splitlines()[-1].startswith(f"quorate: a.sh {said}")


@pytest.mark.parametrize("name", DRIVERS)
def test_a_driver_that_ignores_a_child_without_its_module_fails(name: str) -> None:
    done = run_steps(["a.py"], {"a.py": DRIVERS[name], "child.py": "import sys; sys.excepthook = print; import absent"})
    assert done.exit_code == 1
    assert done.log.decode().splitlines()[-1].startswith("quorate: a.py needs the Python module absent, which")


@pytest.mark.parametrize(
    "child",
    [
        "import socket; socket.socket()",
        "import urllib.request; urllib.request.urlopen('http://127.0.0.1:{port}/a.csv')",
        "import socket; raise socket.gaierror(socket.EAI_AGAIN, 'as for a name')",
        "import multiprocessing, socket; multiprocessing.Process(target=socket.socket).start()",
    ],
)
def test_a_shell_script_that_ignores_a_python_that_died_without_the_network_fails(child: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        source = child.format(port=server.getsockname()[1])
        done = run_steps(["a.sh"], {"a.sh": "python3 child.py; true", "child.py": source})
    assert done.exit_code == 1
    assert done.log.decode().splitlines()[-1].startswith("quorate: a.sh needs the network in Python, but a job has")


def test_a_python_that_handles_the_lack_of_the_network_may_die_of_something_else() -> None:
    child = "import socket\ntry: socket.socket()\nexcept OSError: pass\nraise PermissionError(1, 'its own')"
    assert run_steps(["a.sh"], {"a.sh": "python3 child.py; true", "child.py": child}).exit_code == 0


def test_the_record_has_the_sent_files_that_a_shell_script_has_not_written_again() -> None:
    sent = dict.fromkeys(["out/again", "out/gone", "moved", "folder/inner", "kept"], "old")
    done = run_steps(["a.sh"], {"a.sh": "rm out/*; echo > out/again; mv moved other; rm -r folder", **sent})
    assert record_of(done)["removed"] == ["folder/inner", "moved", "out/gone"]


def test_a_lack_is_no_failure_if_it_is_handled_or_accepted() -> None:
    handled = "import os\ntry: import absent\nexcept ImportError: os.system('absent')"
    done = run_steps(["a.py"], {"a.py": handled})
    assert (done.exit_code, record_of(done)["programs"]) == (0, ["absent"])
    assert run_steps(["a.sh"], {"a.sh": "absent; python3 -c 'import absent'; true"}, skips_missing=True).exit_code == 0


def test_the_console_scripts_of_carried_wheels_are_on_the_path() -> None:
    done = run_steps(["a.sh"], {"a.sh": "tool", ".packages/bin/tool": "#!/bin/sh\necho found"})
    assert done.output == b"found\n"
