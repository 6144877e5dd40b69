"""Which sandbox a machine gets, and what the tracer's jail may write or remove."""

import fcntl
import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from quorate.errors import InvalidField, UnsupportedMachine, WorldError
from quorate.execute import landlock
from quorate.execute.engine import Limits
from quorate.execute.sandbox import backend, bubblewrap, disk_tree, scratch, traced_folder, tracer
from quorate.execute.sandbox.backend import MACHINE, NAMESPACES, TRACER, VARIABLE, JailBackend, OwnBackend
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.long_lived import LongLivedJail
from quorate.execute.worker_jail import NOBODY


@pytest.mark.parametrize(("version", "is_unconfined"), [(0, True), (1, True), (2, False)])
def test_the_first_version_of_landlock_does_not_confine_the_tracer(monkeypatch, version, is_unconfined):
    monkeypatch.setattr(landlock, "abi", lambda: version)
    assert OwnBackend(TRACER).is_unconfined == is_unconfined
    assert ("without Landlock" in OwnBackend(TRACER).describe()) == is_unconfined
    assert not OwnBackend(NAMESPACES).is_unconfined


def test_an_unknown_sandbox_is_refused(monkeypatch):
    monkeypatch.setenv(VARIABLE, "none")
    with pytest.raises(InvalidField, match="is not a sandbox"):
        backend.choose_own_backend()


@pytest.mark.parametrize(
    ("lacking", "can_trace", "name"),
    [
        ("", True, NAMESPACES),
        ("user_namespaces", True, TRACER),
        ("overlay", True, TRACER),
        ("user_namespaces", False, MACHINE),
        ("platform", True, MACHINE),
    ],
)
def test_a_machine_gets_the_first_sandbox_that_it_supports(monkeypatch, tmp_path, lacking, can_trace, name):
    monkeypatch.delenv(VARIABLE, raising=False)
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path))  # the choice is cached for each value
    monkeypatch.setattr(backend, "can_trace", lambda: can_trace)
    cause = "it is forbidden"
    for need, problem in {"platform": cause, "user_namespaces": UnsupportedMachine(cause), "overlay": cause}.items():
        fault = problem if need == lacking else None
        monkeypatch.setattr(backend, f"diagnose_{need}", lambda *_, fault=fault: fault)
    assert backend.choose_own_backend().name == name


@pytest.mark.parametrize(("name", "user", "jailed"), [(NAMESPACES, 0, NOBODY), (NAMESPACES, 7, 7), (TRACER, 0, 0)])
def test_root_becomes_nobody_in_namespaces(monkeypatch, name, user, jailed):
    monkeypatch.setenv(VARIABLE, name)
    monkeypatch.setattr(os, "geteuid", lambda: user)
    assert backend.find_jail_user() == jailed


@pytest.mark.parametrize(("name", "fault"), [(NAMESPACES, "it is too old"), (TRACER, "")])
def test_only_namespaces_need_bubblewrap(monkeypatch, tmp_path, name, fault):
    monkeypatch.setenv(VARIABLE, name)
    monkeypatch.setattr(backend, "diagnose_system_bubblewrap", lambda: "it is too old")
    assert backend.diagnose_backend(tmp_path) == fault


def test_a_failure_of_bubblewrap_is_not_taken_for_the_end_of_its_command(monkeypatch):
    monkeypatch.setattr(bubblewrap, "start", lambda *_: subprocess.Popen(["false"]))
    jail = LongLivedJail(JailBackend("bwrap"), JailCommand(argv=("true",), limits=Limits()), 0)
    jail.process.wait()
    with pytest.raises(WorldError, match="bubblewrap failed: 'no permission'"):
        jail.require_command_ran(b"no permission\n")
    jail.close()


def test_the_tracer_gets_no_variable_of_the_user_and_protects_what_is_read_only(monkeypatch, tmp_path):
    started = {}
    monkeypatch.setattr(scratch, "TOP", tmp_path)
    monkeypatch.setattr(scratch, "TREE", tmp_path / "tree")
    monkeypatch.setattr(subprocess, "Popen", lambda _, **options: started.update(options))
    command = JailCommand(
        argv=("true",),
        limits=Limits(),
        mounts=(JailMount("packages", "/opt"), JailMount("state", "/state", is_writable=True)),
        system_files={"/etc/hosts": b""},
        local_sources={"/inputs/scan.tif": "scan.tif"},
    )
    tracer.start(command, 3)
    words = (tmp_path / "view").read_text().split("\0")[:-1]
    modes = dict(zip(words[2::3], words[::3], strict=True))
    assert {path for path, mode in modes.items() if mode == "rw" and not path.startswith("/dev/")} == {"/", "/state"}
    assert "/dev/job/observations" not in modes
    assert started["env"] == {}


def test_only_own_directories_that_no_jail_uses_are_removed(monkeypatch, tmp_path):
    for name in ("quorate-jail-used", "quorate-jail-left", "other"):
        (tmp_path / name / "tree").mkdir(parents=True)
    (tmp_path / "quorate-jail-link").symlink_to("other")
    with monkeypatch.context() as patch:
        patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
        traced_folder._remove_abandoned(tmp_path)
    assert (tmp_path / "quorate-jail-left").exists()
    lock = os.open(tmp_path / "quorate-jail-used", os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    traced_folder._remove_abandoned(tmp_path)
    os.close(lock)
    assert {path.parent.name for path in tmp_path.glob("*/tree")} == {"quorate-jail-used", "quorate-jail-link", "other"}


def test_a_new_jail_locks_its_directory_and_refuses_an_unfit_file_system(monkeypatch, tmp_path):
    make_folder = tempfile.mkdtemp
    remove_abandoned = traced_folder._remove_abandoned
    monkeypatch.setattr(tempfile, "mkdtemp", lambda prefix, **_: make_folder(prefix=prefix, dir=tmp_path))
    monkeypatch.setattr(traced_folder, "_remove_abandoned", lambda _: remove_abandoned(tmp_path))
    monkeypatch.setattr(disk_tree, "can_replace_memory", Path.is_dir)
    (tmp_path / "quorate-jail-left/tree").mkdir(parents=True)
    used = traced_folder._create_folder()
    monkeypatch.setattr(disk_tree, "can_replace_memory", lambda _: False)
    with pytest.raises(UnsupportedMachine, match="no temporary directory"):
        traced_folder._create_folder()
    assert list(tmp_path.iterdir()) == [used]


def test_the_program_of_the_tracer_is_the_file_of_its_backend(monkeypatch, tmp_path):
    monkeypatch.setenv(VARIABLE, TRACER)
    assert backend.list_backend_files(tmp_path) == [tracer.PROGRAM]
