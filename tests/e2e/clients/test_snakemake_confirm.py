"""The real Snakemake runs workflows with checked steps, on a network whose providers can lie."""

# ruff: noqa: F811

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")

from tests.e2e.clients.test_snakemake import Workflow, flow, image  # noqa: F401
from tests.support.commands import quorate
from tests.support.networks import false_files_provider
from tests.support.networks.network import Network, running, until
from tests.support.patience import HUNG_S
from tests.support.programs.images import require_containers

from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

CONFIRM = ("--quorate-proof", "confirm")


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    require_containers()
    with running(4, switches=Switches(containers=True), provider_entry=(false_files_provider.__file__,)) as started:
        yield started


@pytest.fixture(autouse=True)
def end_lies(net: Network) -> Iterator[None]:
    yield
    for name in (false_files_provider.LIAR, false_files_provider.FALSE_CHUNKS):
        (net.home / name).unlink(missing_ok=True)


def read_cost_micro(printed: str) -> float:
    (amount,) = re.findall(r"the jobs cost ([\d.]+) credits", printed)
    return float(amount) * 1_000_000


def test_a_workflow_with_a_liar_equals_its_plain_run(net: Network, flow: Workflow, tmp_path: Path) -> None:
    flow.write("fruit.txt", "pear\napple\n")
    flow.write(
        "Snakefile",
        """
        rule join:
            input: expand("{number}.part", number=range(3))
            output: "joined.txt"
            shell: "cat {input} > {output}"
        rule part:
            input: "fruit.txt"
            output: "{number}.part"
            shell: "sort {input} > {output}; echo {wildcards.number} >> {output}"
        """,
    )
    plain = Path(shutil.copytree(flow.folder, tmp_path / "plain"))
    subprocess.run([sys.executable, "-m", "snakemake", "-c1", "--scheduler", "greedy"], cwd=plain, check=True)
    (net.home / false_files_provider.LIAR).write_text("provider-1")
    printed = flow.run(*CONFIRM)
    for name in ("0.part", "1.part", "2.part", "joined.txt"):
        assert flow.read(name) == (plain / name).read_text()
    for announced in ("3 operators can read each input, and up to all 4", "If 1 of the 4 operators here lies"):
        assert printed.index(announced) < printed.index("Execute ")
    jobs = flow.list_jobs()
    assert read_cost_micro(printed) == pytest.approx(sum(view.paid_micro for view in jobs), abs=100)
    lines = [line.split("\t") for line in flow.read("quorate-receipts/steps.tsv").splitlines()]
    assert [check.split()[0] for _, check, _ in lines] == ["3"] * 4
    outvoted = {operator for view in jobs for operator in view.outvoted}
    assert set(re.findall(r"(\S+) was outvoted", printed)) == outvoted
    assert all((flow.folder / receipt).exists() for receipt, _, _ in lines)
    assert quorate(net.home, "verify", str(flow.folder / lines[0][0])).returncode == 0


def test_a_failure_is_confirmed_and_retried_and_unchecked_steps_share_the_budget(flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule all:
            input: "last", "broken"
        rule first:
            output: "first"
            shell: "echo 1 > {output}"
        rule last:
            input: "first"
            output: "last"
            shell: "cat {input} > {output}"
        rule broken:
            output: "broken"
            shell: "exit 7"
        """,
    )
    assert "omit --quorate-proof" in flow.run("--quorate-proof", "quorum", "--quorate-replication", "2", exit_code=1)
    assert "higher --quorate-budget" in flow.run(*CONFIRM, "--quorate-budget", "0.00001", exit_code=1)
    assert flow.list_jobs() == []
    options = ("--quorate-replication", "2", "--quorate-unchecked", "first", "--quorate-budget", "3")
    printed = flow.run(*CONFIRM, *options, "--keep-going", "--retries", "1", exit_code=1)
    assert "the command ended with exit code 7" in printed
    assert "rule last: unchecked, because an input is; 2 of 2 agree" in printed
    jobs = flow.list_jobs()
    assert sorted(view.name.split()[0] for view in jobs) == ["broken", "broken", "first", "last"]
    assert read_cost_micro(printed) == pytest.approx(sum(view.paid_micro for view in jobs), abs=100)
    for view in jobs:
        others = [one for one in jobs if one.submitted_ms <= view.submitted_ms < one.ended_ms]
        assert sum(one.price_max_micro for one in others) <= 3_000_000
    assert len(list((flow.folder / "quorate-receipts/broken").iterdir())) == 2


def test_a_step_waits_for_sleeping_operators_and_names_them(net: Network, flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule last:
            input: "gate"
            output: "last"
            shell: "echo > {output}"
        rule gate:
            output: touch("gate")
            localrule: True
            shell: "touch waiting; until [ -e open ]; do sleep 0.1; done"
        """,
    )
    process = flow.start(*CONFIRM)
    until((flow.folder / "waiting").exists, 60, 0.1)
    for name in net.providers[1:]:
        net.kill(name)
    until(lambda: sum(one.state == "ready" for one in net.client().providers().providers) == 1, 60, 0.2)
    flow.write("open", "")
    assert any("steps wait for operators to come back online: operator-" in line for line in process.stdout)
    for name in net.providers[1:]:
        net.respawn(name, (false_files_provider.__file__,))
    printed, _ = process.communicate(timeout=HUNG_S)
    assert process.returncode == 0, printed
