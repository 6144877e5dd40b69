"""With `yield_to`, workers get only the processor time that a program in another session leaves."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.machines.hosts import bridged, lacking
from tests.support.machines.spread import all_serve, invitation, join
from tests.support.networks.network import children

from quorate.errors import UnsupportedMachine
from quorate.execute import child_process
from quorate.execute.limits import idle_group
from quorate.execute.limits.cpu_share import cpu_s_of
from quorate.home.processes import recorded

pytestmark = [pytest.mark.slow, pytest.mark.alone, pytest.mark.skipif(bool(lacking()), reason=lacking())]

SPIN = """
import os
os.setsid()
os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
%s
while True: pass
"""
POLITELY = "os.nice(19); os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0)); os.write(0, b'.')"


@pytest.fixture
def group(monkeypatch: pytest.MonkeyPatch) -> Iterator[idle_group.IdleGroup]:
    group = idle_group.IdleGroup()
    monkeypatch.setattr(child_process, "IDLE_GROUP", group)
    try:
        group.prepare("all")
    except UnsupportedMachine as fault:
        pytest.skip(str(fault))
    yield group
    with contextlib.suppress(OSError):  # another node uses it
        (group.path / idle_group.LEAF).rmdir()
        group.path.rmdir()


def measure_ratio(worker: int, owner: int) -> float:
    worker_s, owner_s = cpu_s_of(worker), cpu_s_of(owner)
    time.sleep(3)
    return (cpu_s_of(worker) - worker_s) / (cpu_s_of(owner) - owner_s)


def test_a_worker_in_its_own_session_yields_and_ends_promptly(group: idle_group.IdleGroup) -> None:
    with contextlib.ExitStack() as ends:
        worker = child_process.ChildProcess([sys.executable, "-c", SPIN % POLITELY])
        ends.callback(worker.end)
        worker.socket.settimeout(60)
        assert worker.socket.recv(1)
        owner = ends.enter_context(subprocess.Popen([sys.executable, "-c", SPIN % ""]))
        ends.callback(owner.kill)
        before = measure_ratio(worker.process.pid, owner.pid)
        group.begin()
        after = measure_ratio(worker.process.pid, owner.pid)
        print(f"for each second of the owner, the worker got {before:.3f} s before and {after:.3f} s after")
        assert after < 0.03
        later = child_process.ChildProcess(["sleep", "60"])
        ends.callback(later.end)
        assert is_idle(later.process.pid)
        began = time.monotonic()
        worker.end()
        assert time.monotonic() - began < 2


def is_idle(pid: int) -> bool:
    return f"/{idle_group.NAME}/" in Path(f"/proc/{pid}/cgroup").read_text()


@pytest.mark.usefixtures("group")
def test_a_provider_serves_with_idle_workers_and_is_not_idle_itself() -> None:
    with bridged() as lan:
        server = lan.host("server")
        server.quorate("network", "create", "--listen", f"{server.address}:7700")
        laptop = join(lan.host("laptop"), invitation(server), "--no-start")
        path = laptop.home / "node" / "config.json"
        config = json.loads(path.read_text())
        assert "yield_to" not in config, "earlier releases must be able to read the file"
        path.write_text(json.dumps(config | {"yield_to": "all"}))
        laptop.quorate("node", "start")
        (node,) = (pid for pid in laptop.processes() if bytes(path) in Path(f"/proc/{pid}/cmdline").read_bytes())
        assert not is_idle(node)
        assert {is_idle(worker) for worker in children(node)} == {True}
        all_serve(server, "laptop")
        assert not any(process.ends for process in recorded(laptop.home))


@pytest.mark.parametrize(
    ("yield_to", "own", "cause"),
    [
        ("all", "", "in a container"),
        ("desktop", "session-1.scope", "a user's systemd"),
        ("desktop", f"user@{os.geteuid()}.service/quorate.service", "cpu controller is not enabled"),
    ],
)
def test_a_setting_that_cannot_be_honoured_is_refused(
    yield_to: str, own: str, cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (manager := tmp_path / f"user@{os.geteuid()}.service").mkdir()
    (manager / "cgroup.subtree_control").write_text("cpuset memory pids\n")
    (tmp_path / "cgroup.type").write_text("domain\n")
    (tmp_path / "own").write_text(f"0::/{own}\n")
    monkeypatch.setattr(idle_group, "TREE", tmp_path)
    monkeypatch.setattr(idle_group, "OWN_GROUPS", tmp_path / "own")
    with pytest.raises(UnsupportedMachine, match=cause) as refusal:
        idle_group.IdleGroup().prepare(yield_to)
    assert refusal.value.field == "yield_to"
