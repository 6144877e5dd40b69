"""`--checkpoint-exit-code` starts a program again with its files, at providers and on this machine."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.e2e.jobs.test_batches import kill_feeder
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.batches.records import find_batch, list_batches
from quorate.client.chains import local_chains
from quorate.client.chains.rules import KEEP_STATE
from quorate.node.deployment.configs import Switches
from quorate.receipt.chain import verify_chain

pytestmark = pytest.mark.slow

COUNT = """
import os, sys
last = int(open(sys.argv[1]).read())
step = int(open("step.txt").read()) + 1 if os.path.exists("step.txt") else 1
print("step", step)
open("step.txt", "w").write(str(step))
if step == 1:
    open("first.txt", "w").write("kept")
    open("scratch.txt", "w").write("dropped")
if step == 2:
    os.remove("scratch.txt")
if step == 3 and len(sys.argv) > 2:
    os.remove(sys.argv[2])
sys.exit(0 if step == last else 85)
"""
GROW = """number=$(cat count 2> /dev/null || echo 0); echo $((number + 1)) > count; echo $number
if [ $number = 0 ]; then head -c 68000000 /dev/zero > big; else echo more >> big; fi
[ $number = 2 ] || exit 85
"""
CHAIN = "--checkpoint-exit-code 85 --runtime python-small"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with (
        native_visible("python-small"),
        running(4, windows=QUICK_REFUNDS, switches=Switches(containers=True)) as started,
    ):
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command, checks its exit code, and returns what it has printed."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(local_chains, "cache_folder", lambda: tmp_path / ".cache")
    write({"count.py": COUNT, "last.txt": "3", "seed.txt": "old"})
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        return done

    yield run
    for batch in list_batches():
        cli("cancel", batch.id)


def list_files(folder: str) -> dict[str, str]:
    return {path.name: path.read_text() for path in Path(folder).iterdir()}


@pytest.mark.parametrize("place", ["", "--here"])
def test_the_result_has_all_output_and_the_files_that_still_exist(typed, place):
    done = typed(f"run {place} {CHAIN} --out out --file last.txt --file seed.txt count.py last.txt seed.txt")
    assert done.out == "step 1\nstep 2\nstep 3\n"
    assert list_files("out") == {"first.txt": "kept", "step.txt": "3"}
    assert "the program removed seed.txt" in done.err
    assert Path("seed.txt").read_text() == "old"
    assert ("3 agreed" in done.err) == ("wall time" in done.err) == (not place)


def test_the_results_of_an_edited_program_leave_those_of_a_batch_of_chains(typed):
    for seeds in ("1-2", "1-1"):
        write({"once.py": f"open('r.txt', 'w').write('{seeds}')"})
        name = typed(f"submit {CHAIN} --seeds {seeds} once.py").out.strip()
        typed(f"status {name} --watch")
    assert [path.read_text() for path in Path("elements").glob("*/r.txt")] == ["1-1"]
    assert [path.read_text() for path in Path(".outdated-elements").glob("*/2/r.txt")] == ["1-2"]


def test_a_chain_outlives_its_feeder_and_the_users_files_and_pays_each_segment_once(typed, client):
    write({"last.txt": "4"})
    name = typed(f"submit {CHAIN} --name outlives --file last.txt count.py last.txt").out.strip()
    batch = find_batch(name)
    until(lambda: batch.read_progress().chain.done, 60)
    kill_feeder(batch)
    write({"last.txt": "9", "count.py": "raise SystemExit(3)"})
    assert "segment 4; 4 agreed; " in typed("status --watch").out.splitlines()[-1]
    result = json.loads(typed("result --json --out out").out)
    assert result["output"] == "step 1\nstep 2\nstep 3\nstep 4\n"
    jobs = client.list(100, text="outlives")
    assert (len(jobs), sum(view.paid_micro for view in jobs)) == (4, result["paid_micro"])
    write({"receipt.json": "of the baker"})
    assert "receipt.json already exists" in typed(f"receipt {name}", errors.InvalidField).err
    typed(f"receipt {name} --out receipt.json")
    typed(f"receipt {name}")
    report = verify_chain("receipt.json", network_id=client.parties.network.hex())
    assert (report.outcome, len(report.jobs), report.finished) == ("valid", 4, True)


def test_a_chain_stops_at_its_budget_and_the_same_command_continues_from_its_state(typed, client):
    line = f"{CHAIN} --name budget --dir . --budget {{}} count.py last.txt"
    first = json.loads(typed(f"run --json --out ../first {line.format(10**8)}").out)
    write({"last.txt": "4"})
    stopped = typed(f"run {line.format(first['paid_micro'] * 5 // 6)}", errors.UnaffordableJob)
    assert "higher --budget" in stopped.err
    saved = typed("result", errors.UnaffordableJob)
    assert "the last agreed state, not the final result" in saved.err
    (state,) = Path().glob("unfinished-*/segment-*")
    assert (state / "step.txt").read_text() == state.name.removeprefix("segment-")
    done = typed(f"run --hours 2 --out ../second {line.format(10**8)}")
    assert (done.out, " from segment " in done.err) == ("step 1\nstep 2\nstep 3\nstep 4\n", True)
    assert len(client.list(100, text="budget")) == 3 + 4


@pytest.mark.parametrize("place", ["", "--here"])
def test_a_segment_that_changes_nothing_stops_the_chain(typed, place):
    write({"idle.py": "open('same.txt', 'w').write('same')\nraise SystemExit(85)\n"})
    failed = typed(f"run {place} {CHAIN} idle.py", errors.JobFailed)
    assert "in segment 2, the program exited with 85 without changing a file" in failed.err


@pytest.mark.parametrize("place", ["--proof trust", "--here"])
def test_a_large_state_passes_on_and_is_released_at_the_end(typed, client, place):
    require_containers()
    write({"grow.sh": GROW})
    Path("tool.tar").write_bytes(busybox_image())
    done = typed(f"run {place} --checkpoint-exit-code 85 --out out --container tool.tar -- sh grow.sh")
    assert (done.out, Path("out/big").stat().st_size) == ("0\n1\n2\n", 68_000_010)
    Path("out/big").unlink()
    assert not [data for data in client.list_data() if data.name.startswith("chain-")]
    assert not list(Path().glob(".cache/chains/*"))


def test_the_errors_of_a_voted_chain_name_the_likely_cause(typed):
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    line = "run --checkpoint-exit-code 85 --vote-on out --container tool.tar -- sh -c '{}'"
    assert "only the voted files (out) pass" in typed(line.format("echo 1 > other; exit 85"), errors.JobFailed).err
    split = typed(line.format("cat /proc/sys/kernel/random/uuid > out"), errors.JobRejected)
    assert split.err.count("by wall time cannot be voted on") == 2


@pytest.mark.parametrize(
    ("place", "save", "name"), [("--proof trust", "ln -sf /tmp newest", "newest"), ("--here", "mkdir tmp", "tmp")]
)
def test_a_chain_that_loses_its_state_stops_unless_that_is_allowed(typed, place, save, name):
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    script = f"echo . >> steps; {save}; [ $(busybox wc -l < steps) = 3 ] || exit 85; echo the end >&2"
    line = f"{place} --checkpoint-exit-code 85 --out out --container tool.tar -- sh -c '{script}'"
    shown = " ".join(typed(f"run {line}", errors.JobFailed).err.split())
    assert (f"namely {name}" in shown, f"{KEEP_STATE}--allow lost-files" in shown) == (True, True)
    assert typed(f"run --allow lost-files {line}").err.count(f"namely {name};") == 1
    assert Path("out/steps").read_text() == ".\n" * 3


@pytest.mark.parametrize("place", ["--proof trust", "--here"])
def test_among_several_chains_the_one_that_loses_its_state_is_named(typed, place):
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    write({"in/a.txt": "true", "in/b.txt": "ln -sf /tmp/steps newest"})
    script = "echo . >> steps; sh $1; [ $(busybox wc -l < steps) = 2 ] || exit 85"
    line = f"run {place} --checkpoint-exit-code 85 --each 'in/*.txt' --container tool.tar -- sh -c '{script}' sh {{}}"
    assert "namely newest" in " ".join(typed(line, errors.JobFailed).err.split())
    assert [Path(f"elements/{name}/steps").exists() for name in "ab"] == [True, False]


def test_a_script_stops_at_a_checkpoint_in_tmp_and_saves_the_rest_if_its_last_segment_leaves_one(typed):
    write({"first.py": COUNT.replace('"first.txt"', '"/tmp/first.txt"')})
    write({"last.py": COUNT.replace("sys.exit(", "step == last and open('/tmp/last.txt', 'w').close()\nsys.exit(")})
    for name, error in (("first", errors.JobFailed), ("last", errors.InvalidField)):
        shown = typed(f"run --here {CHAIN} --out ../{name} --file last.txt {name}.py last.txt", error).err
        assert shown.count(f"left /tmp/{name}.txt in the job") == 1
    assert Path("../last/step.txt").read_text() == "3"


def test_a_chain_stops_if_a_segment_looks_for_a_file_that_no_vote_has_passed_on(typed):
    write({"sum.py": COUNT.replace("sys.exit(", "open('sums.txt', 'a').write('1')\nsys.exit(").replace("== 2", "== 9")})
    line = "--checkpoint-exit-code 85 --runtime native --here --vote-on step.txt --file last.txt sum.py last.txt"
    assert "looked for sums.txt, which an earlier" in " ".join(typed(f"run {line}", errors.JobFailed).err.split())
    typed(f"run --allow lost-files {line}")


@pytest.mark.parametrize("place", ["", "--here"])
def test_the_last_segment_may_delete_a_voted_restart_file(typed, client, place):
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    script = "[ -e restart ] || {{ echo 6 > restart; exit 85; }}; "
    script += "echo $((7 * $(cat restart))) > sum; busybox rm restart; {}"
    line = f"run {place} --checkpoint-exit-code 85 --out out --container tool.tar --vote-on restart --vote-on"
    done = typed(f"{line} sum -- sh -c '{script.format('')}'")
    assert (Path("out/sum").read_text(), Path("out/restart").exists()) == ("42\n", False)
    assert "the result has no file for --vote-on restart" in done.err
    if not place:
        typed("receipt")
        report = verify_chain("receipt.json", network_id=client.parties.network.hex())
        assert (report.outcome, report.finished, "deletes its restart file" in report.line) == ("valid", True, True)
    assert "matches 'total';" in typed(f"{line} total -- sh -c '{script.format('')}'", errors.JobFailed).err
    alone = line.removesuffix(" --vote-on")
    assert "matches 'restart';" in typed(f"{alone} -- sh -c '{script.format('')}'", errors.JobFailed).err
    linked = typed(
        f"{line} sum -- sh -c '{script.format('echo 1 > unvoted; ln -s unvoted restart')}'", errors.JobFailed
    )
    assert "a pattern names a link" in linked.err


def test_each_file_has_its_own_chain_and_receipt(typed):
    write({"in/a.txt": "1", "in/b.txt": "2"})
    name = json.loads(typed(f"run --json {CHAIN} --proof trust --away --each 'in/*.txt' count.py").out)["batch"]
    assert "2 done; 3 segments done, unchecked" in typed(f"status {name}").out
    typed(f"run --here {CHAIN} --each 'in/*.txt' --out here count.py")
    assert list_files("elements/b") == list_files("here/elements/b")
    assert list_files("elements/b") == {"first.txt": "kept", "step.txt": "2", "printed-output.txt": "step 1\nstep 2\n"}
    receipts = json.loads(typed(f"receipt {name} --json").out)["receipts"]
    assert [(one["receipt"], one["segments"]) for one in receipts] == [("receipts/a.json", 1), ("receipts/b.json", 2)]


def test_a_local_chain_continues_after_an_interruption_unless_its_program_was_edited(typed, monkeypatch):
    add_segment = local_chains._add_segment
    stored = []

    def add_and_fail(chain, draft, *rest):
        add_segment(chain, draft, *rest)
        stored.append(draft.segment)
        if len(stored) == 1:
            raise errors.WorldError("the power is off")

    monkeypatch.setattr(local_chains, "_add_segment", add_and_fail)
    line = f"run --here {CHAIN} --out ../out --file last.txt count.py last.txt"
    typed(line, errors.WorldError)
    write({"count.py": COUNT.replace('"step", step', '"edited", step')})
    assert typed(line).out == "edited 1\nedited 2\nedited 3\n"
    write({"count.py": COUNT})
    assert typed(line).out == "step 1\nstep 2\nstep 3\n"
    assert stored == [1, 1, 2, 2]


def test_a_quote_says_that_it_is_for_one_segment(typed):
    line = f"{CHAIN} --colluders 75% --file last.txt count.py last.txt"
    assert "a wrong one makes all later ones wrong" in " ".join(typed(f"quote {line}").out.split())


@pytest.mark.parametrize(
    "line",
    [
        "run --checkpoint-exit-code 85 --bundle study.zip count.py",
        "run --checkpoint-exit-code 85 --each '*.txt' count.py",
        "submit --checkpoint-exit-code 85 --proof spot --one-in 4 --runtime python-small count.py",
        "submit --checkpoint-exit-code 85 --key once count.py",
        "submit --checkpoint-exit-code 85 --array last.txt count.py",
    ],
)
def test_other_modes_refuse_the_option_by_name(typed, line):
    assert "--checkpoint-exit-code cannot be used" in typed(line, errors.ContradictoryOptions).err


def test_the_quote_of_a_chain_offers_no_preemption(typed) -> None:
    for options, is_offered in (("--runtime python-small", True), (CHAIN, False)):
        ways = json.loads(typed(f"quote --json {options} --file last.txt count.py last.txt").out)["ways"]
        assert ("stoppable" in {line["way"] for line in ways}) == is_offered


TRAIN = """import os, sys
epoch = int(open("last.ckpt").read()) + 1 if os.path.exists("last.ckpt") else 1
os.makedirs("tmp", exist_ok=True)
open(f"tmp/{epoch}.ckpt", "w").write(str(epoch))
for link, target in (("tmp/newest", f"{epoch}.ckpt"), ("last.ckpt", TARGET)):
    if os.path.lexists(link):
        os.remove(link)
    os.symlink(target, link)
open("history.txt", "a").write(f"{epoch}\\n")
print("epoch", epoch)
sys.exit(0 if os.path.getsize("history.txt") == 6 else 85)
"""
TRAIN_IN_SHELL = """epoch=$(($(cat last.ckpt 2> /dev/null || echo 0) + 1))
mkdir -p tmp resume; echo $epoch > tmp/$epoch.ckpt; ln -sfn $PWD/tmp/$epoch.ckpt last.ckpt
[ -e resume/big ] || head -c 5000000 /dev/zero > resume/big
[ $epoch != 2 ] || busybox rm tmp/1.ckpt
echo $epoch >> history.txt; echo epoch $epoch tmp/* $(busybox wc -c < resume/big)
[ $(busybox wc -l < history.txt) = 3 ] || exit 85
"""


@pytest.mark.parametrize(
    ("options", "target"),
    [
        ("--runtime python-small", "'tmp/newest'"),
        ("--runtime native", "os.path.abspath('tmp/newest')"),
        ("--runtime native --here --vote-on 'tmp/*' --vote-on last.ckpt --vote-on history.txt", "'tmp/newest'"),
    ],
)
def test_a_training_that_resumes_from_a_link_equals_its_plain_run(typed, options, target):
    write({"train.py": TRAIN.replace("TARGET", target)})
    typed(f"run {options} --checkpoint-exit-code 85 --out out train.py")
    assert (Path("out/history.txt").read_text(), Path("out/tmp/3.ckpt").read_text()) == ("1\n2\n3\n", "3")
    assert Path("out/last.ckpt").read_text() == "3"


@pytest.mark.parametrize("place", ["--repeatable", "--here"])
def test_a_container_keeps_the_reserved_directories_that_it_names_and_links_into_them(typed, place):
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    write({"train.sh": TRAIN_IN_SHELL})
    line = f"run {place} --checkpoint-exit-code 85 --keep-dir tmp/ --keep-dir resume --out out --container tool.tar"
    done = typed(f"{line} -- sh train.sh")
    files = ("tmp/1.ckpt", "tmp/2.ckpt", "tmp/2.ckpt tmp/3.ckpt")
    assert done.out.splitlines() == [f"epoch {number} {names} 5000000" for number, names in enumerate(files, 1)]
    assert (list_files("out/tmp"), Path("out/resume/big").stat().st_size) == (
        {"2.ckpt": "2\n", "3.ckpt": "3\n"},
        5_000_000,
    )
    assert "limit: resume or tmp" in typed(f"{line.replace('tmp/', 'usr')} -- sh train.sh", errors.InvalidField).err


def test_a_running_chain_shows_its_segments_and_output_and_gives_its_state(typed, client):
    write({"last.txt": "1000"})
    checkpoints = client.counts(per="minute", last=60).total.checkpoints
    name = typed(f"submit {CHAIN} --file last.txt count.py last.txt").out.strip()
    until(lambda: find_batch(name).read_progress().chain.done >= 2, 120)
    assert typed(f"logs {name}").out.startswith("segment 1:\nstep 1\nsegment 2:\nstep 2\n")
    first, second, *_, last = json.loads(typed(f"list {name} --json").out)["segments"]
    assert (first["state"], second["number"], first["paid_micro"] > 0) == ("agreed", 2, True)
    assert last["state"] in ("waiting", "running")
    assert first["job"][:8] in typed(f"list {name}").out
    assert "--partial" in typed(f"result {name}", errors.NotFinished).err
    assert "not the final result" in typed(f"result {name} --partial").err
    (folder,) = Path(f"unfinished-{name}").iterdir()
    assert folder.name == f"segment-{(folder / 'step.txt').read_text()}"
    assert not find_batch(name).read_progress().is_over
    assert client.counts(per="minute", last=60).total.checkpoints > checkpoints
    assert client.status(first["job"]).is_checkpoint
    typed(f"cancel {name}")
    assert "step 2\n" in typed(f"logs -f {name}", errors.JobCancelled).out
