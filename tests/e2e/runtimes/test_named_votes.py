"""`--vote-on` from the prompt, with containers whose log and other files differ at each provider."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import Network, running
from tests.support.programs.images import busybox_image, require_containers

from quorate.client.each.file_drafts import find_files
from quorate.node.deployment.configs import Switches
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.job_files import listed

pytestmark = pytest.mark.slow

LOSSY = ("--allow", "lost-files")
NOISY = "mkdir out; echo 42 > out/answer; cat /proc/sys/kernel/random/uuid > run.log; cat run.log; cat run.log >&2"


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    require_containers()
    with running(3, switches=Switches(containers=True)) as started:
        yield started


@pytest.fixture(autouse=True)
def beside_an_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "tool.tar").write_bytes(busybox_image())
    monkeypatch.chdir(tmp_path)


def run(net: Network, *options: str, script: str = NOISY) -> CompletedProcess[str]:
    return quorate(net.home, "run", "--container", "tool.tar", *options, "--", "sh", "-c", script, timeout_s=300)


def test_the_option_that_a_split_vote_prints_gets_an_agreement(net: Network, tmp_path: Path) -> None:
    is_refused(run(net, "--repeatable"), "JobRejected", "of run.log", "with --vote-on out/answer; ")
    (tmp_path / "run.log").write_text("mine")
    done = run(net, "--vote-on", "out/answer")
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    (rest,) = tmp_path.glob("unchecked-*")
    assert (
        "3 of 3 agree on out/answer; the log, the printed output and 1 other file are one provider's, and unchecked, "
        f"in {rest.name}/"
    ) in done.stderr
    assert ((tmp_path / "out/answer").read_text(), (tmp_path / "run.log").read_text()) == ("42\n", "mine")
    assert len({(rest / name).read_text() for name in ("stdout.txt", "stderr.txt", "files/run.log")}) == 1
    job = rest.name.removeprefix("unchecked-job-")
    assert json.loads(quorate(net.home, "logs", job, "--json").stdout)["unchecked"]
    with dashboard(net.home) as pages:
        shown = pages.read(f"/jobs/{net.client().status(job).job}")
    for words in ("The printed output is one provider's", "The log is one provider's", "the other files run.log"):
        assert words in shown
    is_refused(quorate(net.home, "receipt", job, "--bundle", "b.zip"), "InvalidField", "--vote-on")


def test_a_failed_run_keeps_its_exit_code_and_its_log(net: Network, tmp_path: Path) -> None:
    done = run(net, "--vote-on", "never", "--json", script=f"{NOISY}; exit 3")
    facts = json.loads(done.stdout)
    assert (facts["status"], facts["exit_code"], facts["output"], facts["files"]) == ("nonzero_exit", 3, None, [])
    assert (tmp_path / facts["unchecked"]["directory"] / "stderr.txt").read_text()
    is_refused(run(net, "--vote-on", "*.bam"), "JobFailed", "matches '*.bam'", "wrote out/answer, run.log")


def test_each_file_gets_its_own_vote_and_its_own_unchecked_directory(net: Network, tmp_path: Path) -> None:
    for name in ("a.in", "b.in"):
        (tmp_path / name).write_text(name)
    done = run(net, "--each", "*.in", "--vote-on", "./out/")
    assert "at least 3 agree on each" in done.stderr
    assert "are unchecked, in unchecked-elements/" in done.stderr
    assert [path.name for path in tmp_path.glob("elements/*/**/*") if path.is_file()] == ["answer"] * 2
    assert len(list(tmp_path.glob("unchecked-elements/[ab]/*/files/run.log"))) == 2
    (next(tmp_path.glob("unchecked-elements/a/*/files")) / "planted.in").write_text("a provider's file")
    assert [file.name for file in find_files("**/*.in", Path("elements"))] == ["a.in", "b.in"]
    assert len(find_files("unchecked-elements/**/*.in", Path("elements"))) == 1
    assert not any("unchecked" in file.path for file in listed([], ["."], Sieve()))


def test_files_outside_the_working_directory_are_named_where_no_log_is_shown(net: Network, tmp_path: Path) -> None:
    script = "mkdir /outputs; echo 1 > /outputs/table.csv"
    facts = json.loads(run(net, "--json", script=script).stdout)
    assert "'/outputs/table.csv'" in facts["not_returned"]
    assert "'/outputs/table.csv'" in quorate(net.home, "result", facts["job"]).stderr
    (tmp_path / "a.in").touch()
    (note,) = json.loads(run(net, "--json", "--each", "*.in", script=script).stdout)["notes"]
    assert note.startswith("for a.in: not returned")


def test_a_lost_link_is_named_once_by_each_command(net: Network, tmp_path: Path) -> None:
    script = "echo 1 > table.csv; ln -s /bin/sh latest.csv"
    alone = (*LOSSY, "--proof", "trust")  # a log that is compared has no names
    shown = run(net, *alone, script=script).stderr
    assert (shown.count("latest.csv"), shown.count("write a copy")) == (1, 1)
    assert quorate(net.home, "result").stderr.count("namely latest.csv; write a copy") == 1
    (note,) = json.loads(quorate(net.home, "result", "--json").stdout)["notes"]
    assert "namely latest.csv" in note
    for name in ("a.in", "b.in", "elements/gone"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    shown = run(net, *alone, "--each", "*.in", script=script).stderr
    assert (shown.count("left out"), shown.count("for a.in, and similarly for 1 other run: left out")) == (1, 1)
    (note,) = json.loads(run(net, *alone, "--json", "--each", "*.in", script=script).stdout)["notes"]
    assert note.startswith("not from this run: elements/gone;")


def test_large_voted_files_return_and_large_unchecked_ones_are_named(net: Network, tmp_path: Path) -> None:
    script = f"{NOISY}; head -c 68000000 /dev/zero > out/large; cat run.log out/large > large.log"
    done = run(net, "--vote-on", "out", "--output-kib", "140000", script=script)
    assert done.returncode == 0, done.stderr
    assert "3 of 3 agree on out/answer, out/large" in done.stderr
    assert "not returned: large.log (68 MB)" in done.stderr
    assert (tmp_path / "out/large").read_bytes() == bytes(68_000_000)
