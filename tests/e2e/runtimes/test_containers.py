"""Containers from the prompt to the receipt, on a network whose operators have turned them on."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import uuid
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running, until
from tests.support.programs.images import busybox_image, processes_with, require_containers

from quorate import Job
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.errors import NetworkRunning
from quorate.execute.worker_jail import machine_name
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.node.deployment import localnet
from quorate.node.deployment.configs import Switches
from quorate.policy.facts import job_facts
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    require_containers()
    with running(3, switches=Switches(containers=True)) as started:
        yield started


@pytest.fixture(scope="module")
def image(net: Network, tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("image") / "tool.tar"
    path.write_bytes(busybox_image("bash"))
    return path


def test_a_tool_runs_sealed_with_its_files(net: Network, image: Path, tmp_path: Path) -> None:
    name, content, value = words = [uuid.uuid4().hex for _ in range(3)]
    (tmp_path / "in").write_text(content)
    options = ("--file", f"{name}={tmp_path / 'in'}", "--env", f"WORD={value}", "--out", str(tmp_path / "out"))
    done = quorate(
        net.home, "run", "--container", str(image), *options, "--", "sh", "-c", f"cat {name} > c; echo $WORD"
    )
    assert (done.returncode, done.stdout) == (0, f"{value}\n"), done.stderr
    assert (tmp_path / "out" / "c").read_text() == content
    assert "3 of 3 agree" in done.stderr
    for path in filter(Path.is_file, net.home.rglob("*")):
        with contextlib.suppress(FileNotFoundError):
            stored = bytes(path) + path.read_bytes()
            # The user's own record of what was sent has the names of the files, and nothing of their contents.
            secret = words[1:] if path.parent == net.home / "client" / "origins" else words
            assert not any(word.encode() in stored for word in secret), path


def test_providers_agree_on_a_repeatable_one_and_the_receipt_names_the_wall(net: Network, image: Path) -> None:
    client = net.client()
    command = ["bash", "-c", "sort; echo $EPOCHREALTIME $SRANDOM >&2"]
    request = RunRequest(program=image, container=True, repeatable=True, arguments=command, inputs=[b"b\na\n"])
    draft, quote = client.fit(builder_of(request).build())
    core = quoted_core(draft, Parties(bytes(32), bytes(32), bytes(32)), 0)
    assert (core.program.kind, job_facts(core)["kind"]) == ("pinned_container", "container")
    job = client.submit(draft)
    assert client.wait(job).decrypt() == b"a\nb\n"
    client.wait_settled(job)
    receipt = client.receipt(job)
    assert check(receipt, network=receipt.verdict.network).outcome == "valid"
    assert len(receipt.verdict.rounds[0].agreed) == 3
    assert receipt.verdict.vote.fuel_bucket == 1
    assert "the kernel is the security boundary" in " ".join(quote.sentences)
    assert "the kernel is the wall" in " ".join(receipt.trust)
    assert "no_network" in " ".join(receipt.trust)
    assert "glibc is pinned" in " ".join(receipt.trust)
    assert "not_dumpable" not in " ".join(receipt.trust)


def test_differing_copies_name_their_files_and_fixes_that_work(net: Network, image: Path, tmp_path: Path) -> None:
    def run(*options: str) -> subprocess.CompletedProcess[str]:
        command = ("sh", "-c", "echo 7 > answer; cat /proc/sys/kernel/random/uuid > run.log")
        return quorate(net.home, "run", "--container", str(image), "--out", str(tmp_path), *options, "--", *command)

    is_refused(run(), "JobRejected", "of run.log differs", "with --vote-on answer;", "with --proof trust")
    assert "3 of 3 agree on answer" in run("--vote-on", "answer").stderr
    assert "1 provider, unchecked" in run("--proof", "trust").stderr


def test_python_pins_a_container_unless_nobody_checks_it(image: Path) -> None:
    def describe(builder: Builder) -> tuple[str, str, str, bool]:
        draft = builder.build()
        has_seed = bool(decode(draft.input, RunInput).workspace.seed)
        return draft.proof.method, draft.program.kind, draft.program.profile, has_seed

    tool = partial(Job.container, image, ["bash", "-c", ":"])
    assert describe(tool()) == ("confirm", "pinned_container", "repeatable", True)
    assert describe(tool(repeatable=True).proof("trust")) == ("trust", "pinned_container", "repeatable", True)
    assert describe(tool().here()) == ("own", "container", "command", False)
    for alone in (tool().proof("trust"), tool().replication(1), tool(repeatable=False)):
        assert describe(alone) == ("trust", "container", "command", False)
    assert tool().proof("trust").build().fingerprint == tool(repeatable=False).proof("trust").build().fingerprint


def test_an_image_for_another_processor_is_refused(net: Network, tmp_path: Path) -> None:
    other = "arm64" if machine_name() == "x86_64" else "amd64"
    (tmp_path / "other.tar").write_bytes(busybox_image(architecture=other))
    done = quorate(net.home, "run", "--container", str(tmp_path / "other.tar"), "--", "ls")
    is_refused(done, "CohortTooLarge", f"for the processor {other}", "fix: docker build --platform")


def test_a_running_network_is_not_switched_in_silence(net: Network) -> None:
    with pytest.raises(NetworkRunning, match="--no-containers"):
        localnet.up(net.home, switches=Switches(containers=False))


@pytest.mark.spoils
def test_nothing_is_left_running_when_the_providers_die(net: Network, image: Path) -> None:
    word, client = uuid.uuid4().hex, net.client()
    request = RunRequest(program=image, container=True, arguments=["sh", "-c", f"(sleep 300; : {word}) & wait"])
    client.submit(client.fit(builder_of(request).build()).draft)
    until(lambda: "Name:\tsh" in "".join(processes_with(word).values()), 60, 0.1)
    for number in (1, 2, 3):
        os.kill(net.process(f"provider-{number}").pid, signal.SIGKILL)
    until(lambda: not processes_with(word), 30, 0.1)


def test_python_runs_a_voted_job_with_large_files_and_a_data_set(net: Network, image: Path, tmp_path: Path) -> None:
    client = net.client()
    (reference := tmp_path / "ref.txt").write_text("ACGT\n")
    (reads := tmp_path / "reads").write_bytes(bytes(70_000_000))
    client.add_data(reference, "genome")
    genome = client.data("genome")
    script = "mkdir /opt; echo > /opt/x; cat ref.txt reads > all.bin; echo $$ > log.txt"
    tool = Job.container(image, ["sh", "-c", script], files=[f"reads={reads}"], data=[genome], vote_on=["*.bin"])
    job = client.submit(tool.build(), key="large")
    assert client.submit(tool.build(), key="large") == job
    assert client.wait(job).save(tmp_path / "out")[0].read_bytes() == b"ACGT\n" + bytes(70_000_000)
    client.wait_settled(job)
    assert len(client.receipt(job).verdict.rounds[0].agreed) == 3

    reads.write_bytes(b"\1" * 70_000_000)  # the same image must not bring back the earlier input
    again = Job.container(image, ["head", "-c", "1", "reads"], files=[f"reads={reads}"])
    assert client.run(again.build()).decrypt() == b"\1"
