"""A chain gives no stale result, and survives lost states, false links and interrupted commands."""

from __future__ import annotations

import json
import os
import shlex
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.support.networks.network import QUICK_REFUNDS, Network, running
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.jobs import batch_feeder, chain_commands, chain_results, each_run
from quorate.client.batches import batch_process
from quorate.client.batches.records import Batch, list_batches
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.client.blocking import Quorate
from quorate.client.chains import chain_runs, local_chains, rules
from quorate.client.chains.store import list_chains
from quorate.client.client import Client
from quorate.client.drafting import segment_drafts
from quorate.client.results.large_files import NodeSource
from quorate.model.units import MIB
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

STEP = """import os, sys
step = int(open("step").read()) + 1 if os.path.exists("step") else 1
open("step", "w").write(str(step))
"""
READS_LATER = """name = bytes([99, 102, 103]).decode()  # drafting must not see this name
if step == 2: print(open(name).read() if os.path.exists(name) else "default")"""
END = "\nsys.exit(0 if step == 2 else 85)\n"
LARGE = STEP + f"open('big', 'ab').write(b'x' * {5 * MIB}); print(os.path.getsize('big'))" + END
LARGE_AT_THE_END = LARGE.replace(END, f"\nif step == 2: open('last', 'wb').write(bytes({65 * MIB})){END}")
SMALL = "--checkpoint-exit-code 85 --runtime python-small"
NATIVE = "--checkpoint-exit-code 85 --runtime native"
AWAY = "--proof trust"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with (
        native_visible("python-small"),
        running(2, windows=QUICK_REFUNDS, switches=Switches(runs_jobs=True)) as started,
    ):
        yield started


def feed(batch: Batch, lock: object) -> SimpleNamespace:
    batch_feeder._work(batch)
    if not batch_process.is_wanted(batch):
        batch.update_activity(state="cancelled")
    return SimpleNamespace(poll=lambda: 0)


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command and checks its exit code. A feeder runs inside the command that starts it,
    so that a test can replace what it calls."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setattr(local_chains, "cache_folder", lambda: tmp_path / "cache")
    monkeypatch.setattr(batch_process, "start_feeder", feed)
    monkeypatch.setattr(batch_process, "await_start", lambda batch, feeder: None)
    monkeypatch.setattr(batch_feeder, "RETRY_S", 0)
    write({"job.py": STEP + "print(step)" + END})
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        return done

    return run


def find_latest_batch() -> Batch:
    return next(batch for batch in list_batches() if batch.read_order().directory == os.getcwd())


def count_jobs() -> int:
    return len(find_latest_batch().read_payments())


def interrupt_after_one_segment(patch: pytest.MonkeyPatch) -> None:
    """Cancel a chain at providers, or stop a local one, once it has stored a segment."""
    add = chain_runs.Chain.add

    def add_and_stop(chain, *rest):
        add(chain, *rest)
        if not chain.batch.exists():
            raise errors.JobCancelled("interrupted")
        (chain.batch.folder / batch_process.CANCEL_FILE).touch()

    patch.setattr(chain_runs.Chain, "add", add_and_stop)


def forget_jobs(patch: pytest.MonkeyPatch) -> None:
    def refuse(compute, job):
        raise errors.UnknownJob("the node has no such job")

    for name in ("status", "result"):
        patch.setattr(Quorate, name, refuse)


def test_a_file_that_a_later_segment_has_lacked_never_counts_as_sent(typed, monkeypatch, tmp_path):
    write({"job.py": STEP + READS_LATER + END, "cfg": "mine"})
    line = f"run --here {SMALL} --send-needed --out ../out job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        typed(line, errors.JobCancelled)
    Path("cfg").touch()
    assert typed(line).out == "mine\n"
    assert not list(tmp_path.glob("cache/chains/*"))


def test_a_chain_at_providers_is_removed_when_one_with_more_files_replaces_it(typed):
    mention = "# Providers get 'cfg' without a question only if the script mentions it.\n"
    write({"job.py": mention + STEP + READS_LATER + END, "cfg": "mine"})
    assert typed(f"run {AWAY} {SMALL} --send-needed --out ../out job.py").out == "mine\n"
    batches = [batch for batch in list_batches() if batch.read_order().directory == os.getcwd()]
    assert sorted(batch.read_progress().chain.done for batch in batches) == [0, 2]


def test_a_saved_copy_of_a_file_that_the_chain_has_written_is_not_missing(typed, monkeypatch):
    scratch = "name = bytes([116, 109, 112]).decode()\nif step == 1: open(name, 'w').close()\n"
    scratch += "if step == 2: os.remove(name); print(os.path.exists(name))"
    write({"job.py": STEP + scratch + END})
    add_segment = local_chains._add_segment

    def add_and_save(*arguments):
        add_segment(*arguments)
        write({"tmp": ""})

    monkeypatch.setattr(local_chains, "_add_segment", add_and_save)
    done = typed(f"run --here {SMALL} --send-needed --out ../out job.py")
    assert (done.out, "again" in done.err) == ("False\n", False)


@pytest.mark.parametrize(
    "mode", [AWAY, f"{AWAY} --away --each 'in/*'", "--here --each 'in/*'"], ids=["single", "each", "each here"]
)
def test_other_packages_continue_a_cancelled_chain_and_never_discard_a_paid_one(typed, monkeypatch, tmp_path, mode):
    write({"job.py": STEP + "import own; open('seen', 'a').write(own.VALUE)" + END, "in/a": ""})
    library = tmp_path / "environment/lib/python3.12/site-packages"
    metadata = {"METADATA": "Name: own\nVersion: 1\n", "RECORD": "own.py,,\n", "top_level.txt": "own\n"}
    write({str(library / "own-1.dist-info" / name): text for name, text in metadata.items()})
    write({str(library / "own.py"): "VALUE = 'a'", str(tmp_path / "environment/pyvenv.cfg"): "version = 3.12.0\n"})
    monkeypatch.setenv("VIRTUAL_ENV", str(tmp_path / "environment"))
    line = f"run {SMALL} {mode} --out ../out job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        typed(line, errors.JobCancelled)
    write({str(library / "own.py"): "VALUE = 'bb'"})
    assert rules.KEPT_PACKAGES in " ".join(typed(line).err.split())
    (seen,) = tmp_path.glob("out/**/seen")
    assert seen.read_text() == "aa"
    if AWAY in mode:
        name = find_latest_batch().id
        assert f"quorate result {name}" in " ".join(typed(line, errors.ContradictoryOptions).err.split())
        assert "for 2 segments" in typed(f"receipt {name} --out ../receipt").out
        line = line.replace("run ", "run --force ")
    typed(line)
    assert seen.read_text() == "bbbb"


def test_other_packages_keep_the_finished_chains_of_a_batch_that_has_more_to_do(typed, monkeypatch):
    write({"in/a": ""})
    line = f"run {AWAY} {SMALL} --away --each 'in/*' job.py"
    typed(line)
    write({"in/b": ""})
    monkeypatch.setattr(each_run, "digest_packages", lambda draft: "newer")
    shown = " ".join(typed(line).err.split())
    assert (rules.KEPT_PACKAGES in shown, "1 run of 2" in shown, count_jobs()) == (True, True, 4)


@pytest.mark.parametrize("mode", [AWAY, f"{AWAY} --away --each 'in/*'", "--here"], ids=["single", "each", "here"])
def test_a_chain_that_has_skipped_files_needs_the_option_from_then_on(typed, monkeypatch, mode):
    write({"job.py": STEP + "sys.exit(0 if step == 3 else 85)", "in/a": ""})
    line = f"run {SMALL} {mode} --out ../out {{}} job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        typed(line.format(""), errors.JobCancelled)
        typed(line.format("--skip-missing"), errors.JobCancelled)
    assert "--force" in typed(line.format(""), errors.ContradictoryOptions).err
    typed(line.format("--skip-missing"))
    if AWAY in mode:
        typed(line.format("--send-needed"), errors.ContradictoryOptions)
        assert count_jobs() == 3


def test_a_local_result_with_skipped_files_is_not_taken_for_a_complete_one(typed):
    write({"job.py": STEP + READS_LATER + END, "cfg": "mine", "in/a": ""})
    line = f"run --here {SMALL} --each 'in/*' --out ../out {{}} job.py"
    typed(line.format("--skip-missing"))
    assert "cfg" in typed(line.format(""), errors.UnsentFiles).err


def refute_first_segment(patch: pytest.MonkeyPatch) -> None:
    """Let the node report that a jury has refuted segment 1."""
    (chain,) = list_chains(find_latest_batch())
    refuted = chain.list_jobs()[0]
    status = Client.status

    async def report(client, job):
        view = await status(client, job)
        return msgspec.structs.replace(view, refuted_by="ab" * 32) if job == refuted else view

    patch.setattr(Client, "status", report)


def test_a_refuted_segment_stops_its_chain_and_marks_its_result(typed, monkeypatch):
    line = f"run {AWAY} {SMALL} --out ../out job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        typed(line, errors.JobCancelled)
    with monkeypatch.context() as patch:
        refute_first_segment(patch)
        assert "--force" in typed(line, errors.AlreadyRefuted).err
        assert count_jobs() == 1
    assert "refuted" not in typed(line).err
    refute_first_segment(monkeypatch)
    name = find_latest_batch().id
    assert "a jury refuted a segment" in typed(line).err
    for command in ("status", "result --out ../out"):
        assert json.loads(typed(f"{command} {name} --json").out)["refuted_by"] == "ab" * 32


def test_a_forced_chain_has_its_whole_budget_and_its_own_price(typed):
    line = f"run --json {AWAY} {SMALL} --out ../out {{}} job.py"
    paid_micro = json.loads(typed(line.format("")).out)["paid_micro"]
    typed(line.format(f"--force --budget {2 * paid_micro - 1}"))
    assert count_jobs() == 2


def test_an_expired_state_does_not_keep_those_of_other_chains_from_being_saved(typed, monkeypatch):
    write({"job.py": STEP + "sys.exit(85 if step == 1 else 3)", "in/a": "", "in/b": ""})
    typed(f"run {AWAY} {SMALL} --away --each 'in/*' job.py", errors.JobFailed)
    batch = find_latest_batch()
    load_state = chain_results.load_state

    def lose_the_first(chain):
        if chain.run == batch.list_runs()[0].digest:
            raise errors.ResultGone("it has expired")
        return load_state(chain)

    monkeypatch.setattr(chain_results, "load_state", lose_the_first)
    assert "for in/a, it has expired" in typed(f"result {batch.id} --out ../out", errors.JobFailed).err
    assert Path("../out/b/step").read_text() == "1"


def test_the_wait_for_a_state_begins_with_the_first_attempt_to_get_it(monkeypatch):
    def stall(job, name):
        raise errors.NotFinished("no provider is online")

    hold = partial(
        chain_runs._hold_state,
        SimpleNamespace(add_result_data=stall),
        SimpleNamespace(job="a", ended_ms=0),
    )
    with pytest.raises(errors.WorldError):
        hold("state", None)
    later_s = time.monotonic() + chain_runs.STATE_WAIT_MS / 1000
    monkeypatch.setattr(chain_runs, "time", SimpleNamespace(monotonic=lambda: later_s))
    with pytest.raises(chain_runs.UndeliveredResultError):
        hold("state", None)


def test_a_local_chain_stores_a_large_state_and_notes_other_packages(typed, monkeypatch, tmp_path):
    write({"job.py": LARGE})
    line = f"run --here {NATIVE} --out ../out job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        patch.setattr(rules, "digest_packages", lambda draft: "older")
        typed(line, errors.JobCancelled)
    assert [path.stat().st_size for path in tmp_path.glob("cache/chains/*/*/1/*")] == [5 * MIB]
    done = typed(line)
    assert done.out.split() == [str(5 * MIB), str(10 * MIB)]
    assert "resumed" in done.err
    assert rules.KEPT_PACKAGES in " ".join(done.err.split())


def test_a_state_is_waited_for_then_drawn_again_and_at_last_released(typed, monkeypatch):
    write({"job.py": LARGE_AT_THE_END})
    add_result_data = Quorate.add_result_data
    faults = [errors.NotFinished, errors.BadCommitment, errors.ResultGone]
    asked = []

    def fail_at_first(compute, job, name):
        asked.append(job)
        if faults:
            raise faults.pop(0)("no state")
        return add_result_data(compute, job, name)

    monkeypatch.setattr(Quorate, "add_result_data", fail_at_first)
    assert typed(f"run {AWAY} {NATIVE} --out ../out job.py").out.split() == [str(5 * MIB), str(10 * MIB)]
    assert (len(set(asked[:3])), len(set(asked)), count_jobs()) == (1, 3, 3)
    with chain_commands.connect() as compute:
        assert not [data for data in compute.list_data() if find_latest_batch().id in data.name]
        with pytest.raises(errors.ResultGone):
            add_result_data(compute, asked[3], "first")


def test_a_last_segment_whose_chunks_have_other_content_is_repeated(typed, monkeypatch):
    read_parts = NodeSource._read_parts
    spoiled = []

    def spoil_once(source, file, start):
        for part in read_parts(source, file, start):
            yield part if spoiled else b"?" * len(part)
            spoiled.append(file)

    write({"job.py": LARGE_AT_THE_END})
    monkeypatch.setattr(NodeSource, "_read_parts", spoil_once)
    monkeypatch.setattr(chain_runs, "STATE_WAIT_MS", 0)
    typed(f"run {AWAY} {NATIVE} --out ../out job.py")
    assert (count_jobs(), Path("../out/big").read_bytes() == b"x" * 10 * MIB) == (3, True)


def test_a_chain_runs_on_the_users_own_node(typed):
    write({"job.py": LARGE})
    done = typed(f"run --proof own {NATIVE} --out ../out job.py")
    assert (done.out.split(), "unchecked" in done.err) == ([str(5 * MIB), str(10 * MIB)], True)
    assert find_latest_batch().read_progress().paid_micro == 0
    assert "run on your own node" in done.err


def test_submit_and_run_share_the_chains_of_a_batch(typed):
    write({"in/a": ""})
    name = typed(f"submit {AWAY} {SMALL} --each 'in/*' job.py").out.strip()
    assert json.loads(typed(f"run --json {AWAY} {SMALL} --away --each 'in/*' job.py").out)["batch"] == name
    assert count_jobs() == 2


def test_a_saved_checkpoint_beside_the_script_is_explained(typed):
    line = f"run {AWAY} {SMALL} job.py"
    typed(line)
    for command in (line, line.replace("run ", "submit ")):
        assert f"results of chain {find_latest_batch().id}" in typed(command, errors.UnsentFiles).err
    Path("step").unlink()
    assert (typed(line).out, count_jobs()) == ("1\n2\n", 2)


@pytest.mark.parametrize("mode", [f"{AWAY} {SMALL}", f"--here {NATIVE}", f"--here {SMALL} --each 'in/*'"])
def test_checkpoints_whose_order_is_not_known_get_one_note(typed, mode):
    source = """import os, sys
done = len([name for name in os.listdir() if name.endswith('.pt')])
for step in (done + 1, done + 2): open(f'{step}.pt', 'w').close()
sys.exit(85 if done < 4 else 0)"""
    write({"saves.py": source, "in/a": ""})
    notes = typed(f"run {mode} --skip-missing --out ../out saves.py").err
    assert (notes.count("one segment wrote"), notes.count("without their ctime")) == (1, int(NATIVE in mode))


def test_a_state_that_never_arrives_ends_the_chain_after_its_redraws(typed, monkeypatch):
    def stall(compute, job, name):
        raise errors.NotFinished("its providers list different chunks")

    write({"job.py": LARGE})
    monkeypatch.setattr(Quorate, "add_result_data", stall)
    monkeypatch.setattr(chain_runs, "STATE_WAIT_MS", 0)
    assert "did not deliver the state" in typed(f"run {AWAY} {NATIVE} job.py", errors.JobFailed).err
    assert count_jobs() == 1 + REDRAWS_MAX


def test_an_expired_large_state_says_what_still_works(typed, monkeypatch):
    write({"job.py": LARGE_AT_THE_END})
    line = f"run {AWAY} {NATIVE} --out ../out job.py"
    with monkeypatch.context() as patch:
        interrupt_after_one_segment(patch)
        typed(line, errors.JobCancelled)
        forget_jobs(patch)
        assert "still continues" in typed(f"result {find_latest_batch().id}", errors.ResultGone).err
    typed(line)
    forget_jobs(monkeypatch)
    refused = typed(line, errors.ResultGone).err
    assert "--force" in refused
    assert "has its result already" not in refused


def test_a_finished_chain_whose_files_were_moved_is_not_paid_again(typed, monkeypatch):
    write({"in/a": ""})
    line = f"run {AWAY} {SMALL} --away --each 'in/*' job.py"
    typed(line)
    Path("elements/a/step").rename("../step")
    with monkeypatch.context() as patch:
        forget_jobs(patch)
        assert "--force" in typed(line, errors.ResultGone).err
    (receipt,) = json.loads(typed(f"receipt {find_latest_batch().id} --json").out)["receipts"]
    assert (receipt["segments"], count_jobs()) == (2, 2)
    Path("../step").rename("elements/a/step")
    typed(line)


def test_a_chain_that_an_interrupted_force_has_removed_runs_again(typed):
    line = f"run {AWAY} {SMALL} --out ../out job.py"
    typed(line)
    (chain,) = list_chains(find_latest_batch())
    chain.forget()
    typed(f"result {chain.batch.id}", errors.ResultGone)
    assert typed(line).out == "1\n2\n"


@pytest.mark.parametrize("module", [chain_runs, segment_drafts], ids=["start", "next"])
def test_a_segment_whose_link_has_another_input_is_not_stored(typed, monkeypatch, module):
    monkeypatch.setattr(module, "tag_input", lambda given: bytes(32))
    assert "in segment 1" in typed(f"run {AWAY} {SMALL} job.py", errors.BadCommitment).err
    assert find_latest_batch().read_progress().chain.done == 0


@pytest.mark.parametrize("place", [AWAY, "--here"])
def test_one_note_names_the_files_that_do_not_pass_on(typed, place):
    write({"job.py": STEP + "open('restart' if step == 1 else 'final', 'w').write('x')" + END})
    shown = [typed(f"run {place} {NATIVE} --vote-on step --out ../out job.py")]
    if place == AWAY:
        shown += [typed(f"{command} {find_latest_batch().id}") for command in ("status", "result --out ../again")]
    for done in shown:
        assert " ".join(done.err.split()).count("because no --vote-on matches them: restart") == 1
        assert "final" not in done.err


def test_webassembly_says_that_a_link_out_of_the_state_does_not_pass_on(typed):
    write({"job.py": STEP + "if step == 1: os.symlink('missing', 'latest')" + END})
    line = f"--here {SMALL} --out ../out job.py"
    assert "symbolic links such as" in " ".join(typed(f"run {line}", errors.JobFailed).err.split())
    typed(f"run --allow lost-files {line}")
