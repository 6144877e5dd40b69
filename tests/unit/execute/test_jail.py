"""What can be asked of the jail without going in. Inside: tests/hostile/test_escape.py."""

import subprocess
import sys
from pathlib import Path

import pytest

from quorate.errors import UnsupportedMachine
from quorate.execute import worker_jail
from quorate.execute.machine_report import machine_report


def test_this_machine_offers_layers_in_order():
    offered = worker_jail.layers()
    assert list(offered) == [name for name in worker_jail.LAYERS if name in offered]
    assert "rlimits" in offered


def test_probing_changes_nothing():
    status = Path("/proc/self/status")
    before = status.read_text() if status.exists() else ""
    worker_jail.layers()
    after = status.read_text() if before else ""
    for field in ("NoNewPrivs", "Seccomp", "CapEff", "Uid"):
        picked = [[line for line in text.splitlines() if line.startswith(field + ":")] for text in (before, after)]
        assert picked[0] == picked[1]


@pytest.mark.parametrize(
    ("held", "lacking"),
    [
        (("rlimits", "seccomp"), []),
        (("rlimits", "landlock"), []),
        (("rlimits",), ["seccomp|landlock"]),
        (("seccomp", "landlock"), ["rlimits"]),
        ((), ["rlimits", "seccomp|landlock"]),
    ],
)
def test_the_default_minimum(held, lacking):
    assert worker_jail.missing(held) == lacking


def test_a_missing_layer_is_refused_by_name():
    with pytest.raises(UnsupportedMachine, match="seccomp or landlock"):
        worker_jail.require(("rlimits", "no_new_privs"))
    with pytest.raises(UnsupportedMachine, match="landlock"):
        worker_jail.require(("rlimits", "seccomp"), ("rlimits", "landlock"))
    worker_jail.require(("rlimits", "seccomp"))


def test_a_layer_that_does_not_exist_cannot_be_demanded():
    with pytest.raises(UnsupportedMachine, match="selinux"):
        worker_jail.require(worker_jail.LAYERS, ("selinux",))


def test_a_machine_without_a_table_has_no_jail(monkeypatch):
    monkeypatch.setattr(worker_jail.platform, "machine", lambda: "riscv64")
    assert worker_jail.machine_name() == ""
    assert set(worker_jail.layers()) <= {"rlimits"}
    with pytest.raises(UnsupportedMachine):
        worker_jail.require(worker_jail.layers())


def test_report_agrees_with_the_probe():
    report = machine_report()
    assert {name for name, layer in report["layers"].items() if layer["state"] == "real"} == set(worker_jail.layers())
    assert report["can_execute"] == (not worker_jail.missing(worker_jail.layers()))
    assert report["wasmtime"]["state"] == "real"


def test_report_on_another_machine_says_absent(monkeypatch):
    monkeypatch.setattr(worker_jail.platform, "machine", lambda: "riscv64")
    report = machine_report()
    assert report["can_execute"] is False
    assert report["layers"]["seccomp"]["state"] == "absent"


def test_a_process_with_many_open_files_gets_the_same_layers():
    """A worker keeps several descriptors for each edition of each runtime."""
    source = """import os, sys
from quorate.execute import worker_jail
files = [os.open(os.devnull, os.O_RDONLY) for _ in range(int(sys.argv[1]))]
os.write(1, " ".join(worker_jail.apply(worker_jail.JailPolicy(parent=os.getppid()))).encode())
os._exit(0)"""
    few, many = (subprocess.check_output([sys.executable, "-c", source, count]) for count in ("0", "40"))
    assert few == many
    assert b"rlimits" in many
