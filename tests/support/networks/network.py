"""A local network under test: every party a process of its own, to be stopped, killed and started again at will.

with running(nodes=4) as network:
    client = network.client()
    network.kill("provider-2"); network.respawn("provider-2")
    network.book()                 the sequencer's ledger, replayed from its file
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import stat
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from tests.support.ledger.book import Book, read_book
from tests.support.long_mode import LONG
from tests.support.networks import patched_process
from tests.support.networks.forks import can_fork, forked
from tests.support.ports import held

import quorate
from quorate import Draft, Quorate
from quorate.api import endpoints
from quorate.client.keys.job_keys import KeyFinder
from quorate.client.keys.keyring import Keyring
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.signing import Identity
from quorate.home.config import load_config, load_genesis
from quorate.home.processes import ENTRY, Process, is_alive, record, recorded, spawn, start_time
from quorate.model.network import SCORE_AT_START, Windows
from quorate.model.nodes.addresses import parse_endpoint
from quorate.model.outcome import Outcome
from quorate.model.responses.views import JobView
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.node.deployment import control, localnet
from quorate.node.deployment.configs import AS_BEFORE, Switches
from quorate.node.deployment.new_network import EPOCH_MS, Founding, create_whole
from quorate.node.roles.provider.prover_processes import ProverProcesses
from quorate.privacy.tier import JobKeys
from quorate.verify.stark.system import shipped

T = TypeVar("T")
WINDOWS = Windows(commit_ms=Millis(5_000), reveal_ms=Millis(10_000), cancel_ms=Millis(10_000))
"""Shorter than those of a local network, so that forced rounds do not take a minute."""
QUICK_REFUNDS = Windows(commit_ms=WINDOWS.commit_ms, reveal_ms=WINDOWS.reveal_ms, cancel_ms=Millis(2_000))
"""A job without a result is settled after `cancel_ms`. This suits tests in which no member has to claim a fee."""
COUNTED_S_MAX = 0.1
PAUSE_S_MAX = 0.05
MEMORY_BYTES_MIN = 8 << 30
DRAWS_MAX = 200
"""So many, because each job without a provider raises the scores of the others."""
SHORT = 8
"""Hexadecimal digits by which notes and logs name a node."""


class Network:
    """The processes of one network under `home`, by their folder names: node, sequencer, provider-1 ..."""

    def __init__(self, home: Path, *, forks: bool = False) -> None:
        self.home = home
        self._forks = forks
        self.genesis = load_genesis(home)
        self.ids = {
            path.parent.name: Identity.from_bytes(path.read_bytes()).node_id for path in home.glob("*/identity.key")
        }
        self.providers = sorted(name for name in self.ids if name.startswith("provider-"))
        self._clients: list[Quorate] = []

    # Who is who

    def client(self, user: str = "client") -> Quorate:
        """A client of its own connection, with the keys of `user`; closed with the network."""
        client = quorate.connect(self.home, user)
        self._clients.append(client)
        return client

    def close(self) -> None:
        for client in self._clients:
            client.close()

    def name_of(self, node: NodeId | str) -> str:
        """The folder name of a node, by its id or the beginning of it in hexadecimal."""
        text = node if isinstance(node, str) else node.hex()
        return next(name for name, key in self.ids.items() if key.hex().startswith(text))

    def drawn(self, view: JobView, number: int = 1) -> list[str]:
        """The cohort that the draw gave round `number`, or the providers that a check asked first, by name."""
        start = "asked " if view.proof == "confirm" else f"round {number}: drawn "
        line = next(note.text for note in view.notes if note.text.startswith(start))
        return [self.name_of(word.strip(",")) for word in line.removeprefix(start).split()]

    # What the API hands to anyone who may open its socket

    def result_view(self, job: str) -> Outcome:
        return self._at_the_door(lambda courier: courier.ask(endpoints.result, endpoints.JobName(job)))

    def keys(self, job: str) -> JobKeys:
        keyring, named = Keyring(self.home / "client"), JobId(bytes.fromhex(job))
        return self._at_the_door(lambda courier: KeyFinder(keyring.identity(), keyring, courier).of(named))

    def blob(self, digest: Digest) -> bytes:
        return self._at_the_door(lambda courier: courier.get(digest))

    def _at_the_door(self, ask: Callable[[ApiClient], Awaitable[T]]) -> T:
        async def asked() -> T:
            courier = ApiClient(self.home / "node" / "door.sock")
            try:
                return await ask(courier)
            finally:
                await courier.close()

        return asyncio.run(asked())

    def submitted_to(self, name: str, client: Quorate, draft: Draft) -> str:
        """A job that was drawn to the provider `name`. The draw cannot be chosen, so jobs are submitted until it is."""
        for _ in range(DRAWS_MAX):
            job = client.submit(draft)
            view = until(lambda job=job: (now := client.status(job)).round and now, 10)  # type: ignore[misc]
            if name in self.drawn(view):
                return job
            client.wait(job, 60)
        raise AssertionError(f"never drawn in {DRAWS_MAX} jobs")

    # Processes

    def process(self, name: str) -> Process:
        return next(process for process in recorded(self.home) if process.name == name)

    def alive(self, name: str) -> bool:
        return any(process.name == name and is_alive(process) for process in recorded(self.home))

    def workers(self, name: str) -> list[int]:
        """The jailed worker processes of a provider."""
        return children(self.process(name).pid)

    def busy_workers(self, name: str, over_s: float = 0.3) -> list[int]:
        """The workers of a provider in which a guest runs: those that idle use no processor time."""
        before = {pid: cpu_s(pid) for pid in self.workers(name)}
        time.sleep(over_s)
        return [pid for pid, used_s in before.items() if cpu_s(pid) - used_s > over_s / 10]

    def kill(self, name: str) -> None:
        """SIGKILL; returns when the kernel has taken the process away."""
        process = self.process(name)
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGKILL)
        until(lambda: not self.alive(name), 5)
        # The first thread may end before the others, and the lock of the store goes only with the last one.
        with contextlib.suppress(OSError):
            until(lambda: len(list(Path(f"/proc/{process.pid}/task").iterdir())) <= 1, 5)

    def hold(self, name: str) -> None:
        os.kill(self.process(name).pid, signal.SIGSTOP)

    def release(self, name: str) -> None:
        os.kill(self.process(name).pid, signal.SIGCONT)

    def respawn(self, name: str, entry: Sequence[str] = ENTRY) -> None:
        """Starts it again, with the configuration and store it had; a requester's node is waited for until its API
        answers."""
        process = self.process(name)
        assert not is_alive(process), f"{name} is running"
        others = [other for other in recorded(self.home) if other.name != name]
        forks = self._forks and can_fork(entry)
        started = forked(self.home, process, entry) if forks else spawn(self.home, process, entry)[0]
        record(self.home, [*others, started])
        if name == "node":
            until(lambda: bool(control.overview(self.home / "node" / "door.sock")), 20)

    def draw_evenly(self) -> None:
        """For tests that need a bad provider drawn again and again. The requester's node would leave it out by its own
        experience, and the scores of the others would outgrow its score."""
        changes = "quorate.market.local_reputation:GATE=0", f"quorate.market.matching:SCORE_MAX={SCORE_AT_START}"
        self.kill("node")
        self.respawn("node", (patched_process.ENTRY, *changes))

    def await_standing(self, count: int | None = None) -> None:
        """Until the requester's node knows `count` standing offers (default: everybody's)."""
        wanted = len(self.providers) if count is None else count
        door = self.home / "node" / "door.sock"
        until(lambda: control.overview(door).get("standing_offers", 0) >= wanted, 20)
        # Offers stand while their providers start again, but only those that are connected are drawn.
        until(lambda: control.overview(door).get("peers", 0) > sum(map(self.alive, self.providers)), 60)

    # Traces

    def log(self, name: str) -> str:
        return (self.home / name / "log.txt").read_text(errors="replace")

    def book(self) -> Book:
        return read_book(self.home / "sequencer" / "store.db", self.genesis)

    def files_but_of_client(self) -> list[Path]:
        """Every file that any process but the client's has: stores, blobs, logs, artefacts, and whatever its processes
        hold open, named or not (a memory file counts). What jailed workers hold open only root can see."""
        folder = self.home / "client"
        found = [path for path in files_below(self.home) if not path.is_relative_to(folder)]
        return found + [path for name in self.ids if not name.startswith("client") for path in self._open_files(name)]

    def contents_but_of_client(self) -> Iterator[bytes]:
        """The bytes of those files that are in the home."""
        return (content_of(path) for path in self.files_but_of_client() if path.is_relative_to(self.home))

    def _open_files(self, name: str) -> list[Path]:
        pid = self.process(name).pid
        paths = list(Path(f"/proc/{pid}/fd").iterdir())
        for worker in children(pid):
            gone = (FileNotFoundError, ProcessLookupError)
            with contextlib.suppress(*gone) if os.geteuid() == 0 else contextlib.suppress(*gone, PermissionError):
                paths.extend(Path(f"/proc/{worker}/fd").iterdir())
        return [path for path in paths if _is_plain_file(path)]


def files_below(top: Path) -> list[Path]:
    """Unlike `Path.rglob`, this does not fail if another process removes a folder meanwhile."""
    paths = (Path(folder, name) for folder, _, names in os.walk(top) for name in names)
    return [path for path in paths if _is_plain_file(path)]


def content_of(path: Path) -> bytes:
    """For the files of running processes, and those in /proc. A file that is gone by now holds nothing."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return path.read_bytes()
    return b""


def _is_plain_file(path: Path) -> bool:
    with contextlib.suppress(OSError):
        return stat.S_ISREG(path.stat().st_mode)
    return False


def pass_self_test_of_proofs() -> None:
    """On a new machine, providers would start a prover and offer again in the middle of a test."""
    if not (prover := ProverProcesses(shipped().digest, ())).has_passed():
        with ThreadPoolExecutor(1) as beside:  # the caller may have a loop
            assert beside.submit(asyncio.run, prover.passes()).result()


def _in_memory() -> str:
    """A folder in which a sync costs nothing, if there is one with room that allows machine code. A killed process
    leaves the same files there as on a disk."""
    with contextlib.suppress(OSError):
        found = os.statvfs("/dev/shm")
        if found.f_bavail * found.f_frsize >= MEMORY_BYTES_MIN and not found.f_flag & os.ST_NOEXEC:
            return "/dev/shm"
    return "/tmp"


@contextlib.contextmanager
def running(
    nodes: int = 4,
    *,
    switches: Switches = AS_BEFORE,
    epoch_ms: int = EPOCH_MS,
    users: int = 1,
    supervised: bool = False,
    windows: Windows = WINDOWS,
    forks: bool = LONG == 1,
    provider_entry: Sequence[str] = ENTRY,
) -> Iterator[Network]:
    """A fresh network in a folder with a short name (a socket's path has 107 bytes at most); nothing is left of it. It
    has no supervisor, unless it is `supervised`: the test decides who lives. For `forks`, see `forks.py`. The providers
    are started with `provider_entry`."""
    home = Path(tempfile.mkdtemp(prefix="q-", dir=_in_memory() if forks and not switches.containers else "/tmp"))
    network = None
    switches = switches._replace(sim_enclave=bool(switches.sim_enclave))  # its self-test starts two more processes
    pass_self_test_of_proofs()
    ports = contextlib.ExitStack()
    try:
        founding = Founding(windows, epoch_ms, users)
        if forks and not supervised:  # `up` then finds the processes running, and waits until they are ready
            create_whole(home, ["sequencer", "node", *(f"provider-{number + 1}" for number in range(nodes))], founding)
            control.prepare(home, switches)
            desk = parse_endpoint(load_config(home / "node" / "config.json").desk, "desk")
            ports.enter_context(held([desk.port, *(process.port for process in recorded(home))]))
            entries = {f"provider-{number + 1}": provider_entry for number in range(nodes)}
            record(home, [forked(home, process, entries.get(process.name, ENTRY)) for process in recorded(home)])
        localnet.up(home, nodes, switches=switches, founding=founding)
        if not supervised:
            control.end_supervisor(home)
        network = Network(home, forks=forks)
        if provider_entry != ENTRY and not forks:
            for name in network.providers:
                network.kill(name)
                network.respawn(name, provider_entry)
            network.await_standing()
        yield network
    finally:
        if network is not None:
            network.close()
        for process in filter(is_alive, recorded(home)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGCONT)
        control.down(home, purge=True)
        ports.close()
        shutil.rmtree(home, ignore_errors=True)


def until(condition: Callable[[], T], timeout_s: float, pause_s: float = 0.01) -> T:
    """Waits until `condition` holds and gives its value. Fails when it does not within `timeout_s`.

    Of the time between two questions no more than `COUNTED_S_MAX` counts: a machine that gives this process little time
    gives as little to those it waits for. On an idle machine the limit is the time on the clock.

    The pause grows during a long wait, because each question costs both sides processor time."""
    left_s, before = timeout_s, time.monotonic()
    while not (found := condition()):
        time.sleep(max(pause_s, min(PAUSE_S_MAX, (timeout_s - left_s) / 20)))
        now = time.monotonic()
        left_s -= min(now - before, max(COUNTED_S_MAX, 2 * pause_s))
        before = now
        assert left_s > 0, f"not within {timeout_s} s"
    return found


def soonest(wanted: float, measure: Callable[[], float], tries: int = 4) -> float:
    """The least of some measurements of how long something took: the first below `wanted`, or the best of all. A busy
    machine only makes things late, so one that was in time shows that they can be."""
    best = measure()
    for _ in range(tries - 1):
        if best < wanted:
            break
        best = min(best, measure())
    return best


def children(pid: int) -> list[int]:
    """Direct child processes (proc(5), task/children)."""
    with contextlib.suppress(OSError):
        tasks = Path(f"/proc/{pid}/task").iterdir()
        return [int(word) for task in tasks for word in (task / "children").read_text().split()]
    return []


def cpu_s(pid: int) -> float:
    """Processor time of a process so far (proc(5), stat fields 14 and 15); 0 when there is none."""
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return 0.0


def is_gone(pid: int) -> bool:
    return start_time(pid) == 0


def submitted_without_wraps(client: Quorate, draft: Draft) -> str:
    """As by a client that dies before it could wrap the input key."""
    inner = client._client
    (job,) = client._run(inner._submitter._send_batch([draft], "")).jobs
    return job.hex()
