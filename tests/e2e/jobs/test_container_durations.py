"""A checked container has a simulated clock, so a duration that it measures must not pass as a result."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.bytecode.contract_replay import need
from tests.support.commands import is_refused, quorate
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import Network, running
from tests.support.programs.images import entry, layer, link, require_containers

from quorate import Job
from quorate.client.drafting.builder import Builder
from quorate.crypto.digests import blob_digest
from quorate.errors import BadScript
from quorate.execute.containers.engine import Containers
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.task import MEASURING_EDITION, SHIM_EDITIONS, ContainerTask, container_entry
from quorate.execute.determinism.pinning import pins_digest
from quorate.execute.engine import Execution, Limits
from quorate.files.recorded_texts import list_recorded_texts
from quorate.guest.starter import RECORD
from quorate.guest.starter.r_startup import build_clock_watcher
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

Run = Callable[..., Execution]
PYTHONS = {"python": sys.executable, "system-python": "/usr/bin/python3"}
"""Debian's interpreter is of another version, and reads the clock whenever it takes a lock."""
TIMED_PYTHON = "import time\nstart = time.time()\nsum(range(1000))\nprint(time.time() - start)\n"
TIMED_SHELL = "a=$(date +%s); time :; echo took $(($(date +%s) - a)) $SECONDS >&2\n"
TIMED_PERL = "my $start = times; print times - $start;"
LIKE_R = """#include <stdio.h>
#include <stdlib.h>
#include <time.h>
int main(void) {
    clock_gettime(CLOCK_REALTIME, &(struct timespec){0});
    FILE *startup = getenv("R_TESTS") ? fopen(getenv("R_TESTS"), "r") : NULL;
    for (int letter; startup && (letter = getc(startup)) != EOF;) putchar(letter);
}"""
"""Reads the clock, and then its startup file, as R does. The tests of native scripts run that code in the real R."""
UNTIL = "import time\nstart = time.monotonic()\nwhile time.monotonic() - start < %d:\n    sum(range(2000))\n"


def pack_python(name: str, path: str) -> list[bytes]:
    if not Path(path).exists():
        pytest.skip(f"not installed: {path}")
    program = Path(path).resolve()
    library = Path(subprocess.check_output([program, "-c", "import os; print(os.__file__)"], text=True)).parent
    patterns = ("*.py", "encodings/*.py", "collections/*.py", "re/*.py", "importlib/*.py", "lib-dynload/*")
    files = (file for pattern in patterns for file in library.glob(pattern))
    modules = (entry(f"usr/lib/{library.name}/{file.relative_to(library)}", file.read_bytes()) for file in files)
    return [layer_of_programs(str(program)), layer(*modules, link(f"bin/{name}", program.name))]


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    require_containers()
    pythons = [part for name, path in PYTHONS.items() for part in pack_python(name, path)]
    scripts = layer(
        link("bin/time", "busybox"),
        entry("usr/bin/tool.py", TIMED_PYTHON.encode()),
        entry("usr/bin/tool.sh", TIMED_SHELL.encode()),
        entry("usr/bin/tool.pl", TIMED_PERL.encode()),
        entry("usr/bin/tool.R", b""),
        entry("usr/bin/start.sh", b'"$@"; :'),
        entry("app/own.py", TIMED_PYTHON.encode()),
        entry("app/own.sh", TIMED_SHELL.encode()),
    )
    programs = layer_of_programs("bash", "busybox", "date", "dd", "mkfifo", "perl", "sleep", "timeout")
    path = tmp_path_factory.mktemp("image") / "tools.tar"
    path.write_bytes(oci_archive([*pythons, programs, scripts], {}))
    return path


@pytest.fixture(scope="module")
def run(image: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    module = image.read_bytes()
    with asyncio.Runner() as runner:
        containers = Containers(tmp_path_factory.mktemp("durations") / "roots", 1)
        runner.run(containers.start())

        def run_command(command: str, sent: str | bytes = "", edition: int = MEASURING_EDITION) -> Execution:
            files = (RunFile("sent", sent.encode() if isinstance(sent, str) else sent),)
            environment = ("PATH=/bin", "PYTHONHOME=/usr")
            task = ContainerTask(
                id=b"job",
                module=module,
                digest=blob_digest(module),
                entry=container_entry("amd64", version=3, pins=pins_digest(edition)),
                args=("-ec", command),
                limits=Limits(fuel=10**11, memory_bytes=256 * MIB, run_ms=120_000),
                workspace=msgspec.structs.replace(NO_WORKSPACE, name="bash", environment=environment, files=files),
                started_ms=1_600_000_000_500,
                is_pinned=True,
            )
            done = runner.run(containers.run(task))
            assert done.status == "success", done.log
            return done

        yield run_command
        runner.run(containers.close())


def list_durations(done: Execution) -> list[str]:
    return list(list_recorded_texts(b"".join(file.content for file in done.files if file.path == RECORD), "durations"))


@pytest.mark.parametrize(
    ("command", "sent"),
    [
        ("time :", ""),
        ("echo $SECONDS", ""),
        ("a=$EPOCHREALTIME; (echo $a $EPOCHREALTIME)", ""),
        ("date +%s; date +%s.%N", ""),
        ("/bin/time sleep 0", ""),
        ("bash /usr/bin/start.sh time sleep 0", ""),
        ("bash sent", TIMED_SHELL),
        ("bash /app/own.sh", ""),
        ("python sent", TIMED_PYTHON),
        ("python - < sent", TIMED_PYTHON),
        ("python /app/own.py", ""),
        ("python sent", "from datetime import datetime as d\na = d.now()\nprint(d.now() - a)\n"),
        ("python sent", "from time import perf_counter as now\nprint(now(), now())\n"),
        (
            "system-python sent",
            "from time import perf_counter as now\na = now()\nfor _ in range(99): pass\nb = now() - a\n",
        ),
        ("system-python sent", TIMED_PYTHON),
        ("python -m timeit pass", ""),
        ("perl sent", TIMED_PERL),
        ("busybox mkdir -p lib/python; busybox mv sent lib/python; python lib/python/sent", TIMED_PYTHON),
        ("bash -euo pipefail sent /usr/bin/tool.sh", TIMED_SHELL),
        ("bash -c 'time : /usr/lib/python3' /usr/bin/tool.sh", ""),
    ],
)
def test_a_measurement_is_recorded(run: Run, command: str, sent: str) -> None:
    assert list_durations(run(command, sent)) == ["0"]


def test_a_program_counts_only_if_it_was_sent(run: Run) -> None:
    program = Path(shutil.which("dd") or "").read_bytes()
    assert list_durations(run("./sent if=sent of=/dev/null", program)) == ["0"]
    done = run("dd if=sent of=/dev/null", program)
    assert b"copied" in done.log
    assert not list_durations(done)


@pytest.mark.parametrize(
    ("command", "sent"),
    [
        ("date; date -Ins; date +%s", ""),
        ("date -d 2020-01-01 +%s; date --date=2020-02-01 +%s; date -r sent +%s", ""),
        ("echo $EPOCHREALTIME $RANDOM $(echo $RANDOM); printf '%(%T)T'", ""),
        ("timeout 5 sleep 0.1; read -t 0.1 < <(sleep 0.3) || :", ""),
        ("bash /usr/bin/tool.sh; python /usr/bin/tool.py; perl /usr/bin/tool.pl", ""),
        ("bash -euo pipefail /usr/bin/tool.sh; perl -I/usr/local/lib /usr/bin/tool.pl", ""),
        ("perl sent", "print time, rand, scalar localtime for 1 .. 9"),
        ("python sent; system-python sent", "import time\nfor _ in range(9): print(time.time(), flush=True)\n"),
        ("system-python sent", "import _tracemalloc\n_tracemalloc.start()\nprint(list(map(str, range(99))))\n"),
        ("mkfifo /dev/shm/.pins-durations", ""),
    ],
)
def test_time_stamps_timeouts_and_the_logs_of_tools_are_no_measurements(run: Run, command: str, sent: str) -> None:
    assert not list_durations(run(command, sent))


@pytest.mark.parametrize(
    "command",
    [
        "while ((SECONDS < 2)); do :; done",
        "(end=$((SECONDS + 2)); while [ $SECONDS -lt $end ]; do sleep 0.2; done); :",
        "system-python sent; :",
        "python sent; :",  # with steps of a microsecond, this child would run out of fuel
    ],
)
def test_a_loop_until_a_deadline_ends(run: Run, command: str) -> None:
    assert not list_durations(run(command, UNTIL % 2))


def test_a_loop_that_asks_date_ends(run: Run) -> None:
    run("end=$(($(date +%s) + 1)); while [ $(date +%s) -lt $end ]; do :; done")


def test_hyperfine_does_not_repeat_its_command_without_end(run: Run) -> None:
    program = Path(shutil.which("bash") or "").read_bytes()  # it stands in for hyperfine, which has no other mark
    done = run("(exec -a hyperfine ./sent -c 'n=0; while ((SECONDS < 3)); do n=$((n + 1)); done; echo $n')", program)
    assert int(done.output) < 10


def test_r_gets_the_watcher_unless_it_runs_an_installed_script(run: Run, tmp_path: Path) -> None:
    need("cc")
    subprocess.run(["cc", "-x", "c", "-o", tmp_path / "R", "-"], input=LIKE_R, text=True, check=True)
    program = (tmp_path / "R").read_bytes()
    watcher = build_clock_watcher("/dev/shm/.pins-durations").encode()
    for arguments, expected in (("--file=own.R", watcher), ("-e 1", watcher), ("--file=/usr/bin/tool.R", b"")):
        assert run(f"(exec -a R ./sent {arguments})", program).output == expected


def test_waits_are_recorded_with_their_length(run: Run) -> None:
    assert list_durations(run("date +%s; sleep 1.2; date +%s")) == ["1000"]


def test_the_released_shim_records_nothing(run: Run) -> None:
    assert not run(r"time :; printf 'I\0000\0' > /dev/shm/.pins-durations", edition=SHIM_EDITIONS[3]).files


@pytest.fixture(scope="module")
def net(image: Path) -> Iterator[Network]:
    with running(3, switches=Switches(containers=True)) as started:
        yield started


@pytest.mark.parametrize("mode", [(), ("--vote-on", "took"), ("--each", "*.txt")])
def test_the_command_stops_with_fixes_that_work(
    net: Network, image: Path, mode: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a.txt").touch()
    command = ("--", "bash", "-c", "/bin/time -o took sleep 0", *(["{}"] if "--each" in mode else []))

    def start(*options: str, out: str) -> subprocess.CompletedProcess[str]:
        return quorate(net.home, "run", "--container", str(image), "--out", out, *options, *command)

    done = start(*mode, out="refused")
    is_refused(done, "BadScript", "the command measured a duration", "--proof trust", "--allow simulated-clock")
    assert not list(Path().glob("refused/**/took"))
    assert start(*mode, "--allow", "simulated-clock", out="simulated").returncode == 0
    assert start(*(() if "--vote-on" in mode else mode), "--proof", "trust", out="real").returncode == 0
    assert len(list(Path().glob("*/**/took"))) == 2


def test_python_withholds_the_result_until_the_clock_is_accepted(net: Network, image: Path, tmp_path: Path) -> None:
    client = net.client()

    def build() -> Builder:
        return Job.container(image, ["bash", "-c", "time echo 7"])

    result = client.run(build().build())
    for read in (result.decrypt, result.files, result.elements, lambda: result.save(tmp_path)):
        with pytest.raises(BadScript, match=r'measured a duration.*\.proof\("trust"\).*\.allow\("simulated-clock"\)'):
            read()
    assert result.allow("simulated-clock").decrypt() == b"7\n"
    assert client.run(build().allow("simulated-clock").build()).decrypt() == b"7\n"
    assert client.run(build().proof("trust").build()).decrypt() == b"7\n"


def test_the_dashboard_withholds_the_output_and_offers_a_fix_that_works(net: Network, image: Path) -> None:
    client = net.client()
    job = client.run(Job.container(image, ["bash", "-c", "time echo sum $((6 * 7))"]).build()).job
    client.wait_settled(job)
    with dashboard(net.home) as board:
        page = board.read(f"/jobs/{job}")
    assert "sum 42" not in page
    fix = re.search(r"quorate (result \w+ --allow simulated-clock)", page)
    assert fix, page
    assert quorate(net.home, *fix[1].split()).stdout == "sum 42\n"
