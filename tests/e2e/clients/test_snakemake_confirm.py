"""The real Snakemake runs workflows with `--quorate-proof confirm`, on a network whose providers can lie."""

# ruff: noqa: F811

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")

from tests.e2e.clients.test_snakemake import Workflow, flow, image  # noqa: F401
from tests.support.commands import quorate
from tests.support.networks import false_files_provider
from tests.support.networks.network import Network, running, until
from tests.support.patience import HUNG_S
from tests.support.programs.images import require_containers
from tests.unit.verify.test_confirmation import begin, deliver, play, run_first

from quorate.client.batches.copy_store import CopyStore
from quorate.client.batches.records import Batch
from quorate.node.deployment.configs import Switches
from snakemake_executor_plugin_quorate.confirming_runner import ConfirmingRunner

pytestmark = pytest.mark.slow

CONFIRM = ("--quorate-proof", "confirm")
STATE = ".snakemake/quorate/confirmation"
SLOW = 'rule slow:\n    output: "out"\n    shell: "sleep {config[seconds]}; echo done > {output}"\n'


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    require_containers()
    with running(3, switches=Switches(containers=True), provider_entry=(false_files_provider.__file__,)) as started:
        yield started


@pytest.fixture(autouse=True)
def end_lies(net: Network) -> Iterator[None]:
    yield
    for name in (false_files_provider.LIAR, false_files_provider.FALSE_CHUNKS):
        (net.home / name).unlink(missing_ok=True)


def open_store(flow: Workflow) -> CopyStore:
    return CopyStore(Batch(flow.folder / STATE))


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
    assert re.search(r"operator-\d gave \d wrong results? and was left out", printed)
    for announced in ("3 operators run each job", "if 1 of the 3 operators lies"):
        assert printed.index(announced) < printed.index("Execute ")
    jobs = flow.list_jobs()
    assert read_cost_micro(printed) == pytest.approx(sum(view.paid_micro for view in jobs), abs=100)
    lines = [line.split("\t") for line in flow.read("quorate-receipts/steps.tsv").splitlines()]
    assert sum(check.startswith("confirmed by operator-") for _, check, _ in lines) == 4 * 2
    assert any(check.startswith("not counted") for _, check, _ in lines)
    assert not re.search("vote|agree", flow.read("quorate-receipts/steps.tsv"))
    assert all((flow.folder / receipt).exists() for receipt, _, _ in lines)
    assert quorate(net.home, "verify", str(flow.folder / lines[0][0])).returncode == 0
    assert open_store(flow).read_standing() is None, "the next run gets a new pool"
    assert (flow.folder / STATE).stat().st_mode & 0o077 == 0


def test_an_interrupt_cancels_and_a_killed_run_does_not_pay_again(flow: Workflow) -> None:
    flow.write("Snakefile", SLOW)
    process = flow.start(*CONFIRM, "--config", "seconds=300")
    until(lambda: any(view.round for view in flow.list_jobs()), 60, 0.1)
    assert "another Snakemake is confirming" in flow.run(
        *CONFIRM, "--nolock", "--rerun-incomplete", "--config", "seconds=300", exit_code=1
    )
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=HUNG_S)
    assert [view.state for view in flow.list_jobs()] == ["cancelled"]
    secret = open_store(flow).read_standing().secret

    options = (*CONFIRM, "--nolock", "--rerun-incomplete", "--config", "seconds=2")
    process = flow.start(*options)
    until(lambda: sum(view.round > 0 for view in flow.list_jobs()) >= 3, 60, 0.1)
    process.kill()
    process.communicate()
    assert open_store(flow).read_standing().secret == secret
    assert "has 3 copies of each step" in flow.run(*options, "--quorate-replication", "2", exit_code=1)
    assert "continues with its earlier copies" in flow.run(*options)
    assert flow.read("out") == "done\n"
    assert sorted(view.state for view in flow.list_jobs()) == ["cancelled", *["completed"] * 3]


def test_a_step_that_is_replaced_while_it_is_held_back_needs_no_further_copy() -> None:
    state = begin()
    run_first(state, "replaced", "a")
    deliver(state, "replaced", *state.runs["replaced"].asked)
    run_first(state, "other", "a", "wrong")
    deliver(state, "other", *state.runs["other"].asked)
    assert state.release("replaced") == []
    without_draft: list[str] = []
    confirmer = SimpleNamespace(state=state, remove=state.remove)
    ConfirmingRunner._discard(SimpleNamespace(_confirmer=confirmer, _release=without_draft.append), "replaced")
    play(state)
    assert (without_draft, list(state.runs), list(state.standing.outvoted)) == (["replaced"], ["other"], ["a"])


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
    assert "add --quorate-proof confirm" in flow.run("--quorate-replication", "2", exit_code=1)
    assert "higher --quorate-budget" in flow.run(*CONFIRM, "--quorate-budget", "0.00001", exit_code=1)
    assert flow.list_jobs() == []
    options = ("--quorate-replication", "2", "--quorate-unchecked", "first", "--quorate-budget", "3")
    printed = flow.run(*CONFIRM, *options, "--keep-going", "--retries", "1", exit_code=1)
    assert "the command ended with exit code 7" in printed
    assert "none of the quoted operators" not in printed
    assert "rule last: unchecked, because an input is; confirmed by" in printed
    jobs = flow.list_jobs()
    assert sorted(view.name.split()[0] for view in jobs) == [*["broken"] * 4, "first", "last", "last"]
    assert read_cost_micro(printed) == pytest.approx(sum(view.paid_micro for view in jobs), abs=100)
    for view in jobs:
        others = [one for one in jobs if one.submitted_ms <= view.submitted_ms < one.ended_ms]
        assert sum(one.price_max_micro for one in others) <= 3_000_000
    assert len(list((flow.folder / "quorate-receipts/broken").iterdir())) == 4
    assert open_store(flow).read_standing() is not None


def test_a_rule_that_is_not_repeatable_stops_the_workflow_and_offers_the_vote(flow: Workflow) -> None:
    flow.write("Snakefile", 'rule dice:\n    output: "out"\n    shell: "cat /proc/sys/kernel/random/uuid > {output}"\n')
    printed = flow.run(*CONFIRM, "--retries", "1", exit_code=1)
    assert "no result for rule dice has a majority of 2 of the 3 operators" in printed
    assert "omit --quorate-proof to choose the vote" in printed
    assert len(flow.list_jobs()) == 3
    assert not (flow.folder / "out").exists()


def test_a_large_file_is_passed_on_from_the_first_copy_whose_chunks_are_true(net: Network, flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule size:
            input: "large"
            output: "size"
            shell: "wc -c < {input} > {output}; head -c 5 {input} >> {output}"
        rule make:
            output: "large"
            shell: "head -c 70000000 /dev/zero > {output}"
        """,
    )
    earlier = net.client().list_data()
    (net.home / false_files_provider.FALSE_CHUNKS).write_text("2")
    printed = flow.run(*CONFIRM, "--quorate-replication", "2")
    assert printed.count("has not delivered the files of rule make") == 2
    assert sorted(view.name.split()[0] for view in flow.list_jobs()) == ["make"] * 3 + ["size"] * 2
    assert flow.read("size") == "70000000\n" + "\0" * 5
    assert "rule size does not see the dates" in printed
    assert net.client().list_data() == earlier  # an upload would have left an automatic data set


def test_copies_read_the_same_large_input_although_its_file_changes(flow: Workflow) -> None:
    flow.write("large", "first")
    os.truncate(flow.folder / "large", 70_000_000)
    flow.write(
        "Snakefile",
        'rule look:\n    input: "large"\n    output: "seen"\n    shell: "sleep 1; head -c 5 large > seen"\n',
    )
    process = flow.start(*CONFIRM)
    until(flow.list_jobs, 60, 0.05)
    with (flow.folder / "large").open("r+") as file:
        file.write("other")
    printed, _ = process.communicate(timeout=HUNG_S)
    assert (flow.read("seen"), len(flow.list_jobs())) == ("first", 3), printed
    assert "left out" not in printed


def test_a_step_waits_while_more_than_a_third_of_its_pool_is_offline(net: Network, flow: Workflow) -> None:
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
    assert any("only 1 of the 3 operators can run rule last" in line for line in process.stdout)
    assert flow.list_jobs() == []
    for name in net.providers[1:]:
        net.respawn(name, (false_files_provider.__file__,))
    printed, _ = process.communicate(timeout=HUNG_S)
    assert process.returncode == 0, printed
