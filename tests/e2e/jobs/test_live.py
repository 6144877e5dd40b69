"""Long runs at the prompt: the live log, status and cancel, and a run that outlives its node and one provider.

With QUORATE_LONG=10 that run takes ten minutes.
"""

from __future__ import annotations

import contextlib
import json
import os
import pty
import secrets
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.long_mode import LONG
from tests.support.networks.network import Network, children, until
from tests.support.programs import guests

from quorate import Quorate
from quorate.api.error_codes import TABLE
from quorate.cli.jobs.live_log import NOT_AGREED
from quorate.cli.terminal.broken_pipe import UNREAD
from quorate.errors import JobCancelled, MissingKey

pytestmark = pytest.mark.slow

WIRE_LOG = True
USERS = 2
TURNS = 3 * 10**9


@contextlib.contextmanager
def started(network: Network, *words: str, stderr: int = subprocess.PIPE) -> Iterator[subprocess.Popen[bytes]]:
    env = {**os.environ, "QUORATE_HOME": str(network.home), "TERM": "xterm", "COLUMNS": "120"}
    command = [sys.executable, "-m", "quorate", *words]
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, env=env, bufsize=0
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def talker(folder: Path, text: bytes, turns: int) -> tuple[str, ...]:
    """The words of a command that runs `guests.TALKER`."""
    (folder / "talker.wasm").write_bytes(guests.TALKER)
    (folder / "input").write_bytes(guests.talk(text, turns))
    return "run", str(folder / "talker.wasm"), "--input", str(folder / "input")


def read_until(descriptor: int, *wanted: bytes) -> bytes:
    found = b""
    while not all(words in found for words in wanted):
        more = os.read(descriptor, 4096)
        assert more, found
        found += more
    return found


def test_only_the_requester_reads_the_log_of_a_running_job(network: Network, client: Quorate, tmp_path: Path) -> None:
    word = secrets.token_hex(12).encode()
    words = talker(tmp_path, word + b"\x1b]0;title\x07\n", 0)
    line = word + b"?]0;title?"
    screen, terminal = pty.openpty()
    with started(network, *words, "--hours", "6", "--proof", "trust", stderr=terminal) as run:
        os.close(terminal)
        assert read_until(screen, line, NOT_AGREED.encode(), b"1 running; 40 % done").count(word) == 1
        job = client.list()[0].job
        status = json.loads(quorate(network.home, "status", "--json").stdout)
        assert (status["progress"], status["members"][0]["stage"]) == (0.4, "running")
        with pytest.raises(MissingKey):
            network.client("client-2").live(job)
        assert client.cancel(job).state == "cancelled"
        read_until(screen, b"cancelled")
        assert run.communicate(timeout=60)[0] == b"", "a pipe gets nothing that was not agreed on"
        assert run.returncode == TABLE[JobCancelled].exit_code
    os.close(screen)
    assert quorate(network.home, "logs").stdout.encode() == 2 * (line + b"\n")
    kept = b""
    for path in network.files_but_of_client():
        with contextlib.suppress(OSError):
            kept += path.read_bytes()
    assert b"log_part" in kept, "the captured traffic is among these files"
    assert word not in kept


def turns_for(minutes: int, network: Network, client: Quorate, folder: Path) -> int:
    """So many turns keep three providers busy for at least this long."""
    quorate(network.home, *talker(folder, b"", 20 * TURNS), "--replication", "3", timeout_s=600)
    return 22 * TURNS * minutes * 60_000 // client.list()[0].elapsed_ms


@contextlib.contextmanager
def crawling(network: Network) -> Iterator[None]:
    """Lets the workers run for only a moment twice a second, so that no machine finishes a run too early."""
    done = threading.Event()
    providers = [network.process(name).pid for name in network.providers]

    def tell(order: signal.Signals) -> None:
        for pid in (worker for provider in providers for worker in children(provider)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, order)

    def brake() -> None:
        while not done.wait(0.01):
            tell(signal.SIGSTOP)
            done.wait(0.5)
            tell(signal.SIGCONT)

    thread = threading.Thread(target=brake)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@pytest.mark.timeout(300 * LONG)
@pytest.mark.spoils
def test_a_run_outlives_its_node_and_one_provider(network: Network, client: Quorate, tmp_path: Path) -> None:
    turns = turns_for(LONG, network, client, tmp_path) if LONG > 1 else TURNS
    assert quorate(network.home, *talker(tmp_path, b"", 1), "--threshold", "4", "--replication", "4").returncode == 0
    before, long_vote = len(client.list()), ("--proof", "quorum", "--hours", "24", "--fuel", str(10**15))
    with contextlib.ExitStack() as commands:
        with crawling(network):
            run = commands.enter_context(started(network, *talker(tmp_path, b"begun\n", turns), *long_vote))
            job = until(lambda: len(jobs := client.list()) > before and jobs[0].job, 60, 0.1)
            logs = commands.enter_context(started(network, "logs", "-f", job))
            assert logs.stdout is not None
            begun = read_until(logs.stdout.fileno(), b"begun\n")
            network.kill(network.drawn(client.status(job))[0])
            network.kill("node")
        network.respawn("node")
        (out, err), (rest, _) = run.communicate(), logs.communicate()
    assert (run.returncode, logs.returncode, out) == (0, 0, b"begun\nthe end\n"), err
    assert (err.count(b"begun"), err.count(b"the end")) == (1, 1)
    assert b"3 of 4 agree (1 did not answer)" in err
    assert sorted((begun + rest).splitlines()) == [b"begun", b"begun", b"the end", b"the end"]


@pytest.mark.parametrize("warm_s", ["0", "60"])
def test_a_lost_reader_ends_a_follower_and_nothing_else(
    network: Network, client: Quorate, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, warm_s: str
) -> None:
    def unread(*words: str) -> int:
        reader, writer = os.pipe()
        os.close(reader)
        with os.fdopen(writer, "w") as pipe:
            command = [sys.executable, "-m", "quorate", "--home", str(network.home), *words]
            return subprocess.run(command, stdout=pipe, stderr=pipe, cwd=tmp_path, timeout=60).returncode

    monkeypatch.setenv("QUORATE_WARM_SECONDS", warm_s)
    words = talker(tmp_path, b"a line\n", 1)
    assert unread(*words, "--proof", "trust") == 0
    assert client.list()[0].has_result
    assert unread("receipt", "--out", "/dev/stdout") == 0
    job = quorate(network.home, "submit", *talker(tmp_path, b"a line\n", 0)[1:], "--proof", "trust").stdout.strip()
    followers = ("logs", "-f", job), ("status", "--watch", job)
    try:
        assert [unread(*follower) for follower in followers] == [UNREAD, UNREAD]
    finally:
        assert client.cancel(job).state == "cancelled"
    assert [unread(*follower) for follower in followers] == 2 * [TABLE[JobCancelled].exit_code]
