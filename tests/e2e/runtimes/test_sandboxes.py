"""A bundle gives the same bytes in each sandbox, and a difference is not blamed on its author without reason."""

import json
import shutil
from pathlib import Path

import msgspec
import pytest
from tests.support.long_mode import LARGE, long_mode_only
from tests.support.machines.confined import run_confined
from tests.support.programs.projects import BUNDLE, open_author
from tests.support.programs.scripts import write
from tests.support.repository import ROOT

from quorate.client.drafting.request_to_job import builder_of
from quorate.client.local.local_run import require_providers_sandbox
from quorate.errors import UnsupportedMachine
from quorate.execute.sandbox.backend import MACHINE, NAMESPACES, TRACER, VARIABLE
from quorate.execute.waiting import run_blocking
from quorate.publishing import processors
from quorate.publishing.projects import project_bundles
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow

FROZEN = ROOT / "tests/releases/0.4.0/bundles"
DIFFERS = 18
VIEW = """import importlib, multiprocessing, os, socket, subprocess, sys, tempfile, threading
print(os.getpid(), os.getuid(), os.getcwd(), socket.gethostname(), sorted(os.listdir("/dev")), id(object()))
print(open("/proc/self/comm").read(), subprocess.check_output(["cat", "/proc/self/comm"]))
print([open("/proc/mounts").read() for _ in range(3)], os.fstat(os.open("/tmp/new", os.O_CREAT)).st_ino)
open("made.py", "w").write("VALUE = 4")
importlib.invalidate_caches()
print(importlib.import_module("ma" + "de").VALUE, open("data.txt").read(), os.stat("data.txt")[6:], tempfile.mkdtemp())
open("tool", "w").write("#!/bin/sh\\necho $0 $$ $1 | tr a-z A-Z")
os.chmod("tool", 0o755)
os.symlink("tool", "/tmp/link")
print(subprocess.check_output(["./tool", "word"]), os.path.realpath("/tmp/link"), os.readlink("/proc/self/cwd"))
os.remove("/tmp/new"), os.remove("/tmp/link")
with multiprocessing.Manager() as manager, multiprocessing.Pool(2) as pool:
    print(manager.list([1]), pool.map(abs, [-1, -2]))
"""
FORKS = """slow <- function(k) { system(paste("sleep", readLines("data.txt")[k])); k }
print(unlist(parallel::mclapply(1:2, slow, mc.cores = 2)))
print(unlist(parallel::mclapply(1:2, slow, mc.cores = 2, mc.preschedule = FALSE)))
print(new.env())
"""
ESTIMATES = """import numba, numpy as np
@numba.njit(fastmath=True)
def norms(values):
    return np.float32(1) / np.sqrt(values) + np.float32(3) / values
norms(np.arange(1, 999, dtype=np.float32))
code = norms.inspect_asm(norms.signatures[0])
print("vsqrtps" in code, "rsqrt" in code, "rcpps" in code)
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.mark.parametrize(("maker", "reader"), [(NAMESPACES, TRACER), (TRACER, NAMESPACES)])
def test_a_script_gets_the_same_view_in_both_linux_sandboxes(author, monkeypatch, maker, reader):
    write({"a.py": VIEW, "data.txt": "eggs"})
    monkeypatch.setenv(VARIABLE, maker)
    assert "./TOOL" in author.publish("a.py").out
    monkeypatch.setenv(VARIABLE, reader)
    said = json.loads(author.ask_reader("rerun", "--json").out)
    assert (said["same"], said["sandbox"]) == (True, reader)


def type_confined(kind, line, **variables):
    return run_confined(kind, "-m", "quorate", *line.split(), QUORATE_HOME=str(Path("../home").resolve()), **variables)


@pytest.mark.parametrize("name", ["python", "make", *(["r", "notebook"] if LARGE else [])])
def test_a_container_reruns_a_bundle_of_a_release(author, name):
    done = type_confined("container", f"rerun {shutil.copy(FROZEN / f'{name}.zip', '.')}")
    assert (done.returncode, "same " in done.stdout) == (0, True), done
    assert "tracer, because" in done.stderr


def test_a_container_makes_a_bundle_but_offers_nothing_to_others(author):
    write({"a.py": "print(4)"})
    done = type_confined("container", f"run --bundle {BUNDLE} a.py")
    assert (done.stdout, "the tracer made this bundle" in done.stderr) == ("4\n", True)
    author.require_same_rerun()
    native = json.loads(type_confined("container", "doctor --json").stdout)["native"]
    assert native["sandbox"].startswith("tracer, because")
    assert native["detail"].startswith("only for you")


def test_without_landlock_a_reader_must_consent(author):
    shutil.copy(FROZEN / "make.zip", ".")
    refused = type_confined("old-kernel", "rerun make.zip")
    assert refused.returncode
    assert "--allow weak-sandbox" in " ".join(refused.stderr.split())
    done = type_confined("old-kernel", "rerun make.zip --allow weak-sandbox")
    assert (done.returncode, "without Landlock" in done.stderr) == (0, True), done


def test_an_old_kernel_has_the_doctor_and_own_runs(author):
    write({"a.py": "print(4)"})
    assert "tracer without Landlock" in type_confined("old-kernel", "doctor").stdout
    assert type_confined("old-kernel", "run --here a.py").stdout == "4\n"
    assert type_confined("old-kernel", "run --here --runtime python-small a.py").stdout == "4\n"


def test_without_ptrace_a_reader_is_sent_to_qemu(author):
    done = type_confined("no-ptrace", f"rerun {shutil.copy(FROZEN / 'make.zip', '.')}", QUORATE_QEMU="absent-qemu")
    assert done.returncode
    assert "the virtual machine needs absent-qemu" in done.stderr


def test_the_notebook_reruns_a_bundle_in_a_container(author):
    signer = next(iter(json.loads((FROZEN / "cases.json").read_text())["make"])).split()[-1]
    cells = json.loads((ROOT / "deploy/rerun.ipynb").read_text())["cells"]
    settings, *steps = ["".join(cell["source"]) for cell in cells if cell["cell_type"] == "code"]
    given = f"BUNDLE, SIGNER = {(FROZEN / 'make.zip').as_uri()!r}, {signer!r}"
    done = run_confined("container", "-c", "\n".join([settings, given, *steps]), QUORATE_HOME=str(Path.cwd() / "home"))
    assert (done.returncode, "valid: " in done.stdout, "same " in done.stdout) == (0, True, True), done


@long_mode_only
@pytest.mark.timeout(3600)
def test_the_virtual_machine_gives_the_same_bytes(author, monkeypatch):
    """It needs qemu-system-x86."""
    write({"a.py": VIEW, "data.txt": "eggs"})
    author.publish("a.py")
    monkeypatch.setenv(VARIABLE, MACHINE)
    author.require_same_rerun()


def publish_a_difference(author, monkeypatch, **sums):
    """The script asks whether it is traced, which is one way to tell the sandboxes apart."""
    own = run_blocking(processors.measure_instructions())

    async def recall(place):
        return msgspec.structs.replace(own, **sums)

    monkeypatch.setattr(project_bundles, "recall_instructions", recall)
    write({"a.py": "print(open('/proc/self/status').read().split('TracerPid:')[1].split()[0] == '0')"})
    monkeypatch.setenv(VARIABLE, TRACER)
    author.publish("a.py")
    monkeypatch.setenv(VARIABLE, NAMESPACES)


def test_a_difference_on_another_processor_is_inconclusive_and_is_not_signed(author, monkeypatch):
    publish_a_difference(author, monkeypatch, x87="00000000")
    before = Path(BUNDLE).read_bytes()
    done = author.ask_reader("rerun", "--sign")
    assert (done.code, Path(BUNDLE).read_bytes()) == (DIFFERS, before)
    assert done.out.startswith("unclear")
    assert "long double" in " ".join(done.out.split())
    assert "NaN" not in done.out


def test_a_difference_on_a_like_processor_is_signed(author, monkeypatch):
    publish_a_difference(author, monkeypatch)
    said = json.loads(author.ask_reader("rerun", "--sign --json").out)
    assert (said["same"], said["inconclusive"], said["added"]) == (False, "", "signature")


def test_a_difference_in_the_tracer_is_not_signed(author, monkeypatch):
    write({"a.sh": "ulimit -u"})
    author.publish("a.sh")
    monkeypatch.setenv(VARIABLE, TRACER)
    said = json.loads(author.ask_reader("rerun", "--sign --json").out)
    assert (said["same"], said["added"]) == (False, "")
    assert "the tracer" in said["inconclusive"]


def test_the_code_of_another_party_never_gets_the_tracer(author, monkeypatch):
    write({"a.py": "print(1)"})
    draft = builder_of(RunRequest(program="a.py", runtime="native")).build()
    require_providers_sandbox(draft)
    monkeypatch.setenv(VARIABLE, TRACER)
    with pytest.raises(UnsupportedMachine, match="needs the full sandbox"):
        require_providers_sandbox(draft)


def test_numba_uses_no_estimates(author):
    write({"a.py": ESTIMATES})
    assert author.run("run --here a.py").out == "True False False\n"


def test_addresses_do_not_depend_on_the_order_in_which_forks_end(author):
    outputs = set()
    for delays in ("0\n1\n", "1\n0\n"):
        write({"a.R": FORKS, "data.txt": delays})
        outputs.add(author.run("run --here --seed 1 a.R").out)
    assert len(outputs) == 1
