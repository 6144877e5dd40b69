"""Creates, starts, shows and stops a whole network on this machine.

Every party is a process with its own keys and store: a sequencer, a requester's node and several providers. They talk
over mutual TLS on 127.0.0.1. A supervisor starts them, and starts them again if they end unexpectedly.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.adapters.keys import write_secret
from quorate.crypto.credentials import Authority, Lifetime, TlsKey
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey
from quorate.errors import (
    DISK_FULL_CODES,
    DiskFull,
    NetworkRunning,
    PolicyRefused,
    WorldError,
)
from quorate.model.codec import encode
from quorate.model.identity import DEFAULT_SUITE
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.network import LIMITS_MAX, PROTOCOL_VERSION, Caps, Genesis, GenesisAccount, Windows
from quorate.model.units import DAY_MS, MIB, Digest, MicroCredits, Millis
from quorate.node.config import check_socket_path, load_genesis
from quorate.node.home import DOOR, WARM
from quorate.node.site.configs import AS_BEFORE, Switches, checked_switches, configure, process_names
from quorate.node.site.processes import (
    RECORD,
    Process,
    ProcessEnd,
    is_alive,
    record,
    recorded,
    start_time,
    warm_processes,
)

VALID_MS = 10 * 365 * DAY_MS
NODES = 4
START_TIMEOUT_S = 50.0
STOP_TIMEOUT_S = 6.0
CREDITS_MICRO = 10**12
EPOCH_MS = 60_000
"""Epochs are short, so that a user can see things expire."""
STAKE_MICRO = 10**9
BOND_MICRO = 1_000
KIBIBYTE_MICRO = 1_000
WINDOWS = Windows(commit_ms=Millis(10_000), reveal_ms=Millis(60_000), cancel_ms=Millis(10_000))
"""`reveal_ms` is longer than a restart of the network, because a committed member that is away for this whole window
loses its bond. After a cancellation, the requester waits for `cancel_ms`. The other windows matter only if its node is
dead."""
SUPERVISOR = "supervisor.json"
SUPERVISOR_LOG = "supervisor.log"


class ProcessStatus(NamedTuple):
    """A recorded process. `ends` counts how often it ended unexpectedly, and `last_end` describes the last time."""

    name: str
    role: str
    pid: int
    alive: bool
    port: int
    memory_kib: int
    ends: int
    last_end: ProcessEnd | None


class Founding(NamedTuple):
    """The settings of a new network. An existing network keeps its own. Each user has an account."""

    windows: Windows = WINDOWS
    epoch_ms: int = EPOCH_MS
    users: int = 1
    threshold: tuple[int, int] = (7, 10)
    reputation_gate: int = 200
    draw_blocks: int = 0


FOUNDING = Founding()


class LocalNet(NamedTuple):
    """A running network: its id, its processes, the path of the requester's door, and whether it was up before."""

    network: Digest
    processes: tuple[Process, ...]
    door: Path
    was_up: bool


def up(
    home: Path,
    nodes: int | None = None,
    *,
    progress: Callable[[str], None] = lambda line: None,
    founding: Founding = FOUNDING,
    switches: Switches = AS_BEFORE,
) -> LocalNet:
    """Starts the network under `home`, and creates its keys and genesis if there are none. Returns when the ledger has
    the offer of every provider. Does nothing to a running network; `nodes` must then be None or the number of its
    providers."""
    check_socket_path(home / DOOR)
    was_up = any(is_alive(process) for process in (*recorded(home), _supervisor(home)))
    with _disk_errors(home):
        switches = checked_switches(home, switches, was_up=was_up)
    if was_up:
        _require_shape(home, nodes)
    else:
        _prepare(home, nodes or NODES, progress, founding, switches)
    try:
        with _uninterrupted():
            if not is_supervised(home):
                _supervise(home)
        _await_ready(home, patient=was_up)
    except BaseException:
        if not was_up:
            down(home)
        raise
    return LocalNet(value_digest(load_genesis(home)), recorded(home), home / DOOR, was_up)


def _require_shape(home: Path, nodes: int | None) -> None:
    providers = len(process_names(home)) - 2
    if nodes not in (None, providers):
        raise NetworkRunning(
            f"the network under {home} is up with {providers} providers, not {nodes}",
            field="nodes",
            fix="leave --nodes out, or quorate localnet down --purge and start a new one",
        )


def _prepare(home: Path, nodes: int, progress: Callable[[str], None], founding: Founding, switches: Switches) -> None:
    """Prepares everything that the supervisor needs: keys, genesis, and a configuration and a record for each
    process."""
    names = ["sequencer", "node", *(f"provider-{number}" for number in range(1, nodes + 1))]
    with _disk_errors(home):
        made = (home / "network.cbor").exists()
    if not made:
        progress("making keys and the genesis")
        _create_whole(home, names, founding)
    with _disk_errors(home):
        configs = configure(home, switches)
        record(home, [Process(one.name, "+".join(one.roles), int(one.listen.rsplit(":", 1)[1])) for one in configs])
    progress(f"starting {len(configs)} processes")


def _create_whole(home: Path, names: list[str], founding: Founding) -> None:
    """Creates a network. If this is interrupted, removes everything that was created so far."""
    if _has_parts(home):
        raise PolicyRefused(
            f"{home} has keys but no network; probably the first start was killed",
            field="QUORATE_HOME",
            fix="quorate localnet down --purge, or choose another QUORATE_HOME",
        )
    try:
        with _disk_errors(home):
            create(home, names, founding)
    except BaseException:
        _purge(home)
        raise


def _has_parts(home: Path) -> bool:
    return any((home / name).exists() for name in ("authority.key", "client", "sequencer", "node"))


@contextlib.contextmanager
def _uninterrupted() -> Iterator[None]:
    """Delays Ctrl-C until every started process is recorded, so that none is left behind."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    came: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = {number: signal.signal(number, lambda number, _: came.append(number)) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    for late in came:
        signal.raise_signal(late)


def create(home: Path, names: list[str], founding: Founding = FOUNDING) -> Genesis:
    """Creates the keys, certificates and genesis of a new network. Each user gets the same credits, and a folder with a
    key: `client`, `client-2` and so on."""
    home.mkdir(parents=True, exist_ok=True, mode=0o700)
    now = Millis(time.time_ns() // 1_000_000)
    lifetime = Lifetime(now, Millis(VALID_MS))
    authority = Authority.create(f"quorate {home.name}", lifetime, os.urandom)
    write_secret(home / "authority.key", authority.key_pem)
    (home / "authority.pem").write_bytes(authority.certificate_pem)
    clients = ["client", *(f"client-{number}" for number in range(2, founding.users + 1))]
    identities = {name: Identity.generate(DEFAULT_SUITE, os.urandom, now) for name in (*clients, *names)}
    for name, identity in identities.items():
        write_secret(home / name / "identity.key", identity.to_bytes())
        if name not in clients:
            key = TlsKey.generate(os.urandom)
            write_secret(home / name / "tls.key", key.to_pem())
            certificate = authority.issue(identity.node_id, key.public_pem, lifetime, os.urandom)
            (home / name / "tls.pem").write_bytes(certificate)
        if name.startswith("provider"):
            write_secret(home / name / "seal.key", SealKey.generate(os.urandom).to_bytes())
    write_secret(home / "artefact.key", os.urandom(32))
    genesis = _genesis(home.name, identities, now, founding)
    (home / "network.cbor").write_bytes(encode(genesis))
    return genesis


def _genesis(name: str, identities: dict[str, Identity], now: Millis, founding: Founding) -> Genesis:
    accounts = []
    for role, identity in identities.items():
        if role == "sequencer":
            continue
        provider = role.startswith("provider")
        accounts.append(
            GenesisAccount(
                bundle=identity.bundle,
                role="provider" if provider else "node" if role == "node" else "requester",
                operator=role if provider else "",
                balance_micro=MicroCredits(CREDITS_MICRO if role.startswith("client") else 0),
                stake_micro=MicroCredits(STAKE_MICRO if provider else 0),
            )
        )
    return Genesis(
        version=PROTOCOL_VERSION,
        epoch_ms=founding.epoch_ms,
        name=name[:64] or "quorate",
        ledger=(identities["sequencer"].bundle,),
        suites=(str(DEFAULT_SUITE),),
        caps=Caps(
            limits=LIMITS_MAX,
            input_bytes=INPUT_BYTES_MAX,
            program_bytes=128 * MIB,
            replicas=15,
        ),
        windows=founding.windows,
        bond_micro=MicroCredits(BOND_MICRO),
        kibibyte_micro=MicroCredits(KIBIBYTE_MICRO),
        threshold=founding.threshold,
        reputation_gate=founding.reputation_gate,
        draw_blocks=founding.draw_blocks,
        accounts=tuple(accounts),
        created_ms=now,
        seed=os.urandom(32),
    )


def _supervise(home: Path) -> None:
    """Starts the supervisor, which starts all recorded processes. It keeps running after this command and its terminal
    have ended."""
    with (home / SUPERVISOR_LOG).open("ab") as log:
        child = subprocess.Popen(
            [sys.executable, "-m", "quorate.node.site.supervisor", str(home)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=home,
            start_new_session=True,
        )
    running = Process("supervisor", "supervisor", 0, child.pid, start_time(child.pid))
    (home / SUPERVISOR).write_bytes(msgspec.json.encode(running))


def is_supervised(home: Path) -> bool:
    """Whether a process that ends is started again."""
    return is_alive(_supervisor(home))


def _supervisor(home: Path) -> Process:
    try:
        return msgspec.json.decode((home / SUPERVISOR).read_bytes(), type=Process)
    except (OSError, msgspec.MsgspecError):
        return Process("supervisor", "supervisor", 0)


def end_supervisor(home: Path) -> None:
    """Ends the supervisor. Running processes go on, but are not started again if they end."""
    _stop([_supervisor(home)])
    (home / SUPERVISOR).unlink(missing_ok=True)


def _await_ready(home: Path, *, patient: bool) -> None:
    """Waits until the ledger has the offer of every provider. If a process ends at the first start of a network, this
    gives up. With `patient`, it lets the supervisor start the process again."""
    door = home / DOOR
    providers = len(process_names(home)) - 2
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        for process in recorded(home):
            if process.last_end and not patient:
                why = process.last_end.last_line or "its log is empty"
                raise WorldError(f"{process.name} ended at its start: {why}", field=process.name)
        if overview(door).get("standing_offers", 0) >= providers:
            return
        time.sleep(0.05)
    raise WorldError(
        "the network did not come up in time",
        limit=f"{START_TIMEOUT_S:.0f} s",
        fix=f"if this machine is busy, run quorate localnet up again; otherwise see {home}/*/log.txt",
    )


def overview(door: Path) -> dict[str, int]:
    """The network as the requester's node reports it. Empty if the node does not answer."""
    import http.client

    with contextlib.suppress(OSError, ValueError, http.client.HTTPException), socket.socket(socket.AF_UNIX) as plain:
        plain.settimeout(2)
        plain.connect(str(door))
        connection = http.client.HTTPConnection("localhost", timeout=2)
        connection.sock = plain
        connection.request("GET", "/v1/network")
        found = json.loads(connection.getresponse().read())
        return found if isinstance(found, dict) else {}
    return {}


def status(home: Path) -> list[ProcessStatus]:
    """Every recorded process, and whether it is alive."""
    return [
        ProcessStatus(
            p.name, p.role, p.pid, is_alive(p), p.port, memory_kib(p.pid) if is_alive(p) else 0, p.ends, p.last_end
        )
        for p in recorded(home)
    ]


def memory_kib(pid: int) -> int:
    """Proportional set size in KiB (proc(5), smaps_rollup)."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                return int(line.split()[1])
    return 0


def down(home: Path, *, purge: bool = False) -> list[str]:
    """Stops every recorded process, the requester's side first, and returns the names of those that ran. With `purge`,
    it also removes the whole network with its keys. It may be called if nothing runs."""
    end_supervisor(home)
    running = [process for process in recorded(home) if is_alive(process)]
    _stop(running)
    (home / RECORD).unlink(missing_ok=True)
    (home / DOOR).unlink(missing_ok=True)
    _end_warm(home)
    if purge and any((home / name).exists() for name in ("network.cbor", "authority.key")):
        _purge(home)
    return [process.name for process in running]


def _end_warm(home: Path) -> None:
    """Ends the warm processes and removes their files. Without a door, no command starts a new one."""
    _stop(warm_processes(home))
    with contextlib.suppress(OSError):
        for path in (home / WARM).iterdir():
            if path.is_socket() or path.name.startswith(RECORD):
                path.unlink(missing_ok=True)
        (home / WARM).rmdir()


def _stop(running: Sequence[Process]) -> None:
    """Asks the processes to end, and kills those that do not end in time."""
    for process in running:
        _signal(process, signal.SIGTERM)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    while any(is_alive(process) for process in running) and time.monotonic() < deadline:
        time.sleep(0.02)
    for process in running:
        _signal(process, signal.SIGKILL)
    while any(is_alive(process) for process in running) and time.monotonic() < deadline + 2:
        time.sleep(0.02)


def _signal(process: Process, number: signal.Signals) -> None:
    if is_alive(process):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)


def _purge(home: Path) -> None:
    """Removes only files that a network has made. A folder with other files stays."""
    others = (path.name for path in home.glob("client-*"))
    for name in ("client", "artefacts", *others, *process_names(home)):
        shutil.rmtree(home / name, ignore_errors=True)
    for name in ("network.cbor", "authority.pem", "authority.key", "artefact.key", RECORD, SUPERVISOR, SUPERVISOR_LOG):
        (home / name).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        home.rmdir()


@contextlib.contextmanager
def _disk_errors(home: Path):  # type: ignore[no-untyped-def]
    try:
        yield
    except OSError as fault:
        kind = DiskFull if fault.errno in DISK_FULL_CODES else WorldError
        raise kind(
            f"{home}: {fault.strerror}", field="QUORATE_HOME", fix="choose a folder that you may write to"
        ) from None
