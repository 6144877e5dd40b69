"""`quorate network add` with the real `ssh` and `sshd`, in network namespaces, for a user without root."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.support.ledger.book import read_book
from tests.support.ledger.cometbft import require_engine
from tests.support.long_mode import long_mode_only
from tests.support.machines.hosts import Host, bridged
from tests.support.machines.ssh_lab import (
    USER_ID,
    Lab,
    explain_missing,
    install_on_server,
    prepare_packages,
    use_wheels,
)
from tests.support.networks import job_loop
from tests.support.networks.network import until
from tests.support.programs import guests, wheels
from tests.support.programs.native import native_visible
from tests.support.repository import SOURCE

from quorate import __version__
from quorate.cli.ssh.release_wheel import Release
from quorate.home.config import load_genesis

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(explain_missing()), reason=explain_missing())]

MACHINES = ("gpu1", "gpu2", "old-desktop", "ada@nas")
VALIDATOR = ("--home", "validator")
REQUESTER = ("--home", "requester")
SENT_MICRO = 5_000_000
MIRROR = "http://server.test:8000"
CONNECT = """
import sys
from pathlib import Path
from quorate.cli.ssh.release_wheel import fetch_uv, pack_pip
from quorate.cli.ssh.ssh_session import open_session
from quorate.errors import QuorateError
wheel = Path("wheels/quorate-1.0-py3-none-any.whl")
for host in sys.argv[1:]:
    try:
        with open_session(host, "") as session:
            facts = session.request("inspect", {"network": "n", "release": "1.0-a"}, dict)
            arguments = {"release": "1.0-a", "wheel_name": wheel.name, "constraints": "needed==1.0"}
            session.request("install", arguments, dict, (wheel.read_bytes(), fetch_uv(facts["processor"]), pack_pip()))
        print("installed")
    except QuorateError as error:
        print(error)
"""
SALES = """\
# /// script
# dependencies = ["pandas"]
# ///
import pandas as pd
print(pd.DataFrame({"region": list("nsn"), "amount": [1, 2, 4]}).groupby("region").amount.sum().to_dict())
"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    with bridged() as lan:
        yield Lab(lan, QUORATE_CONDA_MIRROR=MIRROR, QUORATE_WARM_SECONDS="0")
        logs = ("journal", ".local/share/quorate/*/log.txt", "*/*/log.txt", "validator/*/cometbft.log")
        for log in (log for pattern in logs for log in lan.folder.glob(f"users/*/{pattern}")):
            print(log, log.read_text()[-2000:])


def test_real_ssh_installs_with_a_key_and_explains_each_refusal(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """A stand-in for the release has the modules that the installer imports, and one dependency in two versions."""
    host = lab.add_host("gpu1")
    home = lab.get_home(host)
    use_wheels(lab, host)
    monkeypatch.chdir(lab.folder)
    modules = ["execute/packages/python_probe.py", "environments/projects/uv_settings.py"]
    files = {f"quorate/{parent}/__init__.py".replace("./", ""): "" for name in modules for parent in Path(name).parents}
    files |= {f"quorate/{name}": (SOURCE / name).read_text() for name in modules}
    wheels.wheel("quorate", files | {"quorate/__main__.py": "import needed"}, ["needed"])
    for version in ("1.0", "2.0"):
        wheels.wheel("needed", {"needed.py": ""}, version=version)
    Path("ssh_config").write_text(
        "Host new\n  HostKeyAlias new\nHost password\n  PubkeyAuthentication no\nHost off\n  Port 23\n"
        f"Host *\n  HostName 127.0.0.1\n  User ada\n  IdentityFile {lab.folder}/user_key\n"
        f"  UserKnownHostsFile {home}/.ssh/known_hosts\n"
    )
    Path("client").mkdir()
    Path("client/ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {lab.folder}/ssh_config "$@"\n')
    Path("client/ssh").chmod(0o755)

    path = f"PATH={lab.folder}/client:/usr/bin:/bin"
    done = host.run("env", path, sys.executable, "-c", CONNECT, "new", "password", "off", "good")

    assert done.returncode == 0, done.stderr
    unknown, password, unreachable, good = done.stdout.splitlines()
    assert unknown.startswith("its host key is not known")
    assert password.startswith("it did not accept the login")
    assert unreachable.startswith("it cannot be reached")
    assert good == "installed"
    release = home / ".local/share/quorate-releases/1.0-a"
    assert (release / "complete").stat().st_uid == USER_ID
    assert [path.name for path in release.glob("lib/*/site-packages/needed-*")] == ["needed-1.0.dist-info"]


class Administrator:
    """The user of a lab with five hosts, of which only the server has Quorate. `commands` are those she has typed."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.server, *self.machines = (lab.add_host(name.removeprefix("ada@")) for name in ("server", *MACHINES))
        self.release = Release()
        with native_visible():
            prepare_packages(lab, self.release, "pandas")
        self.package = install_on_server(lab, self.server, self.release)
        for host in (self.server, *self.machines):
            use_wheels(lab, host)
            (lab.get_home(host) / "sales.py").write_text(SALES)
        self.commands: list[tuple[str, ...]] = []
        self._before_s = lab.measure_cpu_s()

    def _run(self, host: Host, *words: str) -> subprocess.CompletedProcess[str]:
        program = f"{self.lab.folder}/server-venv/bin/quorate" if host is self.server else ".local/bin/quorate"
        return self.lab.run_as_user(host, program, *words)

    def run(self, host: Host, *words: str) -> subprocess.CompletedProcess[str]:
        """Run the installed command on `host`, and count it. It must succeed."""
        done = self._run(host, *words)
        self.commands.append(words)
        cost = f"[command {len(self.commands)}; {self.lab.measure_cpu_s() - self._before_s:.0f} s of CPU so far]"
        print(f"{host.name}$ quorate", *words, f"\n{done.stderr}{done.stdout}{cost}", flush=True)
        assert done.returncode == 0
        return done

    def ask(self, host: Host, *words: str) -> Any:
        """Return the JSON of a command that is one of her steps."""
        return json.loads(self.run(host, *words, "--json").stdout)

    def observe(self, host: Host, *words: str) -> Any:
        """Return the JSON of a command that only the test needs, and that is therefore not counted."""
        done = self._run(host, *words, "--json")
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)

    def run_pandas(self, host: Host, *options: str) -> None:
        done = self.run(host, *options, "run", "sales.py")
        assert done.stdout == "{'n': 5, 's': 2}\n"
        assert re.search("3 of [34] agree", done.stderr)

    def set_up_network(self) -> None:
        self.run(self.server, "network", "create", "--listen", "server.test:7700")
        assert self.run(self.server, "network", "add", *MACHINES).stdout.splitlines() == [
            *(f"{name:<11}  installed {__version__}, joined, native ready, starts at boot" for name in MACHINES),
            "4 providers of 4 operators: jobs can be voted on",
        ]


@contextmanager
def keep_buying(lab: Lab, host: Host, outcomes: list[tuple[str, str, int]]) -> Iterator[Callable[[], list[str]]]:
    """Run `job_loop.py` as the user of `host`, and add its report to `outcomes` at the end.

    It yields a function that waits for two more jobs, of which one has thus begun after the call, and returns all ids.
    """
    home = lab.get_home(host)
    shutil.copy(job_loop.__file__, home)
    shutil.copy(guests.REVERSE, home)
    lab.run_as_user(host, "sh", "-c", "touch jobs && mkdir receipts")

    def await_jobs() -> list[str]:
        count = len((home / "jobs").read_text().split())
        until(lambda: len((home / "jobs").read_text().split()) > count + 1 or loop.done(), job_loop.WAIT_S, 0.2)
        assert not loop.done()
        return (home / "jobs").read_text().split()

    with ThreadPoolExecutor(1) as pool:
        python = ".local/share/quorate-releases/current/bin/python"
        loop = pool.submit(lab.run_as_user, host, python, "job_loop.py", str(home / "requester"))
        try:
            yield await_jobs
        finally:
            (home / "stop").touch()
            print(loop.result().stderr)
    assert loop.result().returncode == 0
    outcomes.extend(json.loads(loop.result().stdout))


def change_to_validators(ada: Administrator) -> None:
    """Follow docs/guides/machines/validators.md until the four machines order and govern the ledger."""
    server, governor = ada.server, ada.machines[0]
    assert ada.ask(server, "ledger", "hand-over")["kind"] == "validators"
    for host in ada.machines:
        line = ada.ask(server, "ledger", "invite", "--operator", host.name)["line"]
        options = ("--name", f"{host.name}-validator", "--listen", f"{host.name}.test:7700")
        ada.run(host, *VALIDATOR, "ledger", "join", line, *options)
    ada.run(governor, *VALIDATOR, "network", "desk", "gpu1.test:7710")
    for host in ada.machines:
        unit = ada.ask(host, *VALIDATOR, "node", "join", "--unit")["unit"]
        assert (unit["starts_at_boot"], unit["detail"]) == (True, "")
    ada.run(server, "network", "govern", "node", "gpu1-validator", "--threshold", "1")

    def list_endpoints() -> set[str]:
        return {one["address"] for one in ada.observe(server, "network", "governors")["governors"]}

    until(lambda: "gpu1.test:7710" in list_endpoints(), job_loop.WAIT_S, 2)
    ada.run(server, "network", "govern", "gpu1-validator")
    ada.run(governor, *VALIDATOR, "network", "remove", "sequencer")

    def list_voters() -> set[str]:
        return {one["name"] for one in ada.observe(governor, *VALIDATOR, "ledger", "status")["validators"]}

    until(lambda: list_voters() == {f"{host.name}-validator" for host in ada.machines}, job_loop.WAIT_S, 2)


def switch_server_off(ada: Administrator, account: str) -> None:
    """Send credits of the server's user to `account`, and end the server with its key and all of its processes."""
    home = ada.lab.get_home(ada.server) / ".local/share/quorate"
    ada.run(ada.server, "account", "send", str(SENT_MICRO), "--to", account)
    assert "warning" not in ada.run(ada.server, "node", "stop").stderr
    ada.server.kill()
    ada.server.ip("link set eth0 down")
    settled = [event.job for event in read_book(home / "sequencer/store.db", load_genesis(home)).settlements]
    assert len(settled) == len(set(settled)) > 1
    shutil.rmtree(home / "sequencer")
    ada.run(ada.machines[0], *VALIDATOR, "network", "remove", "node")


@long_mode_only
@pytest.mark.timeout(3600)
def test_five_hosts_reach_a_voted_pandas_job_and_then_outlive_their_server(lab: Lab) -> None:
    shutil.copy(require_engine(), lab.folder / "bin/cometbft")  # the hosts cannot download what a build needs
    ada = Administrator(lab)
    server, (governor, desktop, *_) = ada.server, ada.machines
    receipts = lab.get_home(desktop) / "receipts"
    ada.set_up_network()
    ada.run_pandas(server)
    assert len(ada.commands) == 3

    ada.run(server, "receipt", "--out", "pandas.json")
    line = ada.ask(server, "network", "invite", "--role", "requester")["line"]
    ada.run(desktop, *REQUESTER, "node", "join", line, "--role", "requester", "--name", "ada", "--no-runs-jobs")
    before = ada.observe(desktop, *REQUESTER, "account")
    outcomes: list[tuple[str, str, int]] = []
    with keep_buying(lab, desktop, outcomes) as await_jobs:
        first = await_jobs()[0]
        change_to_validators(ada)
        await_jobs()
        switch_server_off(ada, before["account"])
        last = await_jobs()[-1]

    jobs = (lab.get_home(desktop) / "jobs").read_text().split()
    paid_micro = sum(paid for _, _, paid in outcomes)
    print(f"{len(jobs)} jobs have cost {paid_micro} micro-credits")
    assert sorted((job, state) for job, state, _ in outcomes) == sorted((job, "completed") for job in jobs)
    assert all(paid for _, _, paid in outcomes)
    after = ada.observe(desktop, *REQUESTER, "account")
    assert after["balance_micro"] == before["balance_micro"] + SENT_MICRO - paid_micro
    assert ada.observe(desktop, *REQUESTER, "ledger", "status")["faults_tolerated"] == 1
    shutil.copy(lab.get_home(server) / "pandas.json", receipts)
    shutil.chown(receipts / "pandas.json", USER_ID)
    for name in ("pandas", first, last):
        verified = ada.observe(desktop, *REQUESTER, "verify", f"receipts/{name}.json")
        assert (verified["outcome"], verified["history"]) == ("valid", "pinned")
    ada.run(desktop, *REQUESTER, "verify", "receipts")

    ada.run_pandas(desktop, *REQUESTER)
    line = ada.ask(governor, *VALIDATOR, "network", "invite", "--role", "requester")["line"]
    ada.run(ada.machines[-1], *REQUESTER, "node", "join", line, "--role", "requester", "--no-runs-jobs")


@long_mode_only
@pytest.mark.timeout(3600)
def test_added_machines_are_left_alone_by_a_repeat_and_upgraded_in_turn(lab: Lab) -> None:
    def read_pids() -> list[str]:
        return [(lab.get_home(host) / "quorate.service.pid").read_text() for host in ada.machines]

    ada = Administrator(lab)
    ada.set_up_network()
    pids = read_pids()
    (again,) = ada.ask(ada.server, "network", "add", "gpu1")["machines"]
    assert again["state"] == "already joined"
    assert again["release"] == ada.release.name  # a wheel packs as the checkout did
    assert read_pids() == pids

    (ada.package / "note.txt").write_text("This file makes it another release.")
    upgraded = ada.ask(ada.server, "network", "upgrade", "--machines")
    assert [machine["state"] for machine in upgraded["machines"]] == ["upgraded"] * 4
    assert upgraded["voting"]["reachable_operators"] == 4
    assert all(new != old for new, old in zip(read_pids(), pids, strict=True))
    for host in ada.machines:
        assert list(lab.get_home(host).glob(".local/share/quorate-releases/current/lib/*/*/quorate/note.txt"))
    ada.run_pandas(ada.server)
