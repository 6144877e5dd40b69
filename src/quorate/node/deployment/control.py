"""Starts, shows and stops the processes of a deployment."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import msgspec

from quorate import __version__
from quorate.crypto.signing import node_id
from quorate.errors import (
    DISK_FULL_CODES,
    ClockSkew,
    DiskFull,
    NetworkRunning,
    NoNetwork,
    NotAMember,
    OtherVersion,
    QuorateError,
    WorldError,
    WrongNetwork,
)
from quorate.home.agents import running_agents, stop_agents
from quorate.home.config import NodeConfig, check_socket_path, load_config, load_genesis
from quorate.home.home_format import CARRIED, FIRST, SECOND, TODAY, format_of
from quorate.home.paths import API_SOCKET, FORMAT_FILE, WARM, is_local, start_command, stop_command
from quorate.home.processes import (
    RECORD,
    SUPERVISOR,
    SUPERVISOR_ENTRY,
    SUPERVISOR_LOG,
    TOGETHER_ENTRY,
    Process,
    ProcessEnd,
    is_alive,
    mark_started,
    record,
    recorded,
    recorded_supervisor,
    stop,
    warm_processes,
)
from quorate.jobs.ledger_refusals import build_unavailable_error, is_about_clock
from quorate.model.nodes.node_problems import describe_problem_code
from quorate.model.responses.views import NO_STAKE, NetworkView, NodeView
from quorate.model.serialization.json_form import from_plain
from quorate.node.deployment.configs import AS_BEFORE, Switches, checked_switches, configure, process_names
from quorate.node.deployment.migration import CarryOver, Migrated, migrate, remove_copies
from quorate.node.deployment.saved_environment import build_environment
from quorate.node.deployment.shared_home import require_not_running_elsewhere

EXITS_MAX = 3
CLOCKS_S = 10.0  # how long a start waits for the ledger's clock to be confirmed
START_TIMEOUT_S = 50.0
VALIDATOR_START_S = 300.0
"""How long to wait for a new validator, which must load a snapshot and catch up before it can vote."""
ANSWER_S = 20.0
"""The timeout of a status request. It is long because a provider loads its HTTP server at the first request."""
QUIET_S = 3.0  # how long a start waits before it reports, or gives up on missing offers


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


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Delay Ctrl-C and SIGTERM until the block ends, so that no process is started without being recorded."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    received: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = {number: signal.signal(number, lambda number, _: received.append(number)) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    for late in received:
        signal.raise_signal(late)


@contextlib.contextmanager
def lock_home(home: Path) -> Iterator[None]:
    """Lock `home`, creating it if needed, so that only one command at a time creates or starts a deployment. Raise
    NetworkRunning if another machine or container is running the deployment."""
    check_socket_path(home / API_SOCKET)
    while True:
        with disk_errors(home):
            home.mkdir(parents=True, exist_ok=True, mode=0o700)
            descriptor = os.open(home, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            if os.fstat(descriptor).st_nlink:  # zero if the previous lock holder failed and removed the directory
                require_not_running_elsewhere(home)
                yield
                return
        finally:
            os.close(descriptor)


def _discard(line: str) -> None:
    """Discard a progress message. This is the default for non-interactive callers."""


def start(home: Path, switches: Switches = AS_BEFORE, say: Callable[[str], None] = _discard) -> bool:
    """Start the deployment, and return whether it was already running. Wait until its node responds and, in a local
    network, has an offer from each provider. On failure or interruption, stop the processes that this call started."""
    load_genesis(home)
    with contextlib.ExitStack() as undo:
        with lock_home(home):
            was_up = is_up(home)
            prepare(home, switches, say)
            if not was_up:
                undo.callback(down, home)
            with uninterrupted():
                if not is_supervised(home):
                    supervise(home)
        _await_start(home, patient=was_up)
        undo.pop_all()
    return was_up


def serve_here(home: Path, switches: Switches = AS_BEFORE, say: Callable[[str], None] = _discard) -> NoReturn:
    """Replace this process with the deployment's supervisor, which stops the deployment when it is terminated."""
    load_genesis(home)
    with lock_home(home):
        if is_up(home):
            raise NetworkRunning(
                f"the node under {home} is running", field="QUORATE_HOME", fix=f"run {stop_command(home)}"
            )
        prepare(home, switches, say)
        _record_supervisor(home, os.getpid())
    os.chdir(home)
    os.execve(sys.executable, [sys.executable, *SUPERVISOR_ENTRY, str(home), "--foreground"], build_environment(home))


def prepare(home: Path, switches: Switches, say: Callable[[str], None] = _discard) -> None:
    """Migrate the home and write each process's configuration and record. If it is running, only check the switches."""
    was_up = is_up(home)
    with disk_errors(home):
        switches = checked_switches(home, switches, was_up=was_up)
        if was_up:
            if line := other_release_runs(home):
                say(line)
            return
        if format_of(home).number < TODAY.number:
            stop_agents(home)  # agents survive a killed node; the supervisor starts them again
            say(str(migrate(home)))
        record(home, [_unstarted(config) for config in configure(home, switches)])


def _unstarted(config: NodeConfig) -> Process:
    return Process(config.name, "+".join(config.roles), int(config.listen.rpartition(":")[2] or 0), release=__version__)


def other_release_runs(home: Path) -> str:
    """Return a notice for the operator if another release started the running deployment, or else ""."""
    release = next((process.release or SECOND.release for process in recorded(home)), __version__)
    restart = f"{stop_command(home)}, then {start_command(home)}"
    return "" if release == __version__ else f"release {release} is still running; to run {__version__}: {restart}"


def migrate_home(home: Path, carry_over: CarryOver) -> Migrated | None:
    """Migrate the home without starting it. Return None if it already has the current format, `TODAY`. `FIRST` and
    `SECOND` are the formats of the earliest releases."""
    if not any((home / name).exists() for name in ("network.cbor", "client/identity.key", CARRIED)):
        raise NoNetwork(
            f"{home} contains neither a network nor keys",
            field="QUORATE_HOME",
            fix="pass the old home directory with --home",
        )
    with lock_home(home):
        was = format_of(home)
        if was.number < TODAY.number and (is_up(home) or running_agents(home)):
            fix = f"run {'quorate localnet down' if was == FIRST else stop_command(home)}, then quorate node migrate"
            raise NetworkRunning(f"release {was.release} is still running under {home}", field="QUORATE_HOME", fix=fix)
        return migrate(home, carry_over)


def _await_start(home: Path, *, patient: bool) -> None:
    """Wait until the deployment is ready. Raise if a process exits once or, with `patient`, `EXITS_MAX` times."""
    ends_before = {process.name: process.ends for process in recorded(home)}
    providers = {name for name in process_names(home) if name.startswith("provider-")}
    deadline, view = time.monotonic() + START_TIMEOUT_S, None
    while time.monotonic() < deadline:
        for process in recorded(home):
            keeps_ending = process.ends - ends_before.get(process.name, 0) >= EXITS_MAX
            if process.last_end and (keeps_ending or not patient):
                raise _failed_start(home, process.name, process.last_end)
        view = node_view(home)
        if providers and find_clock_error(view):
            return  # no offer will arrive, and `ledger confirm-clock` needs the processes running
        # Offers survive a restart, but only connected providers are drawn. One of the peers is the sequencer.
        if view and min(view.offers, max(0, view.peers - 1)) >= len(providers.difference(view.removed_founders)):
            return
        time.sleep(0.05)
    if any(
        _get_json(home / name / "door.sock", "/v1/node").get("service", "serving") != "serving" for name in providers
    ):
        return  # a drained or recovering provider posts no offer
    awaited = f"all {len(providers)} providers to connect and post their offers" if view else "the node to respond"
    raise WorldError(
        f"the network did not start: timed out waiting for {awaited}",
        limit=f"{START_TIMEOUT_S:.0f} s",
        fix=f"if this machine is busy, run {start_command(home)} again; otherwise see {home}/*/log.txt",
    )


def _failed_start(home: Path, name: str, end: ProcessEnd) -> QuorateError:
    """Return the error for a process that exited during startup. Admission errors keep their exception class."""
    error, fix = end.error, f"see {home / name / 'log.txt'}, then {start_command(home)}"
    if error is None:
        return WorldError(f"{name} exited during startup: {end.last_line or 'its log is empty'}", field=name, fix=fix)
    kinds = (ClockSkew, NoNetwork, NotAMember, OtherVersion, WrongNetwork)
    kind = next((kind for kind in kinds if kind.__name__ == error.kind), WorldError)
    message = f"{error.message}, so {name} exited during startup"
    return kind(message, field=error.field or name, limit=error.limit, fix=error.fix or fix)


def await_service(home: Path, progress: Callable[[str], None], patience_s: float = START_TIMEOUT_S) -> NodeView:
    """Wait until the started node is operational. If this raises, the node keeps running and retrying."""
    began, reported = time.monotonic(), ""
    while True:
        view, waited_s = node_view(home), time.monotonic() - began
        error = diagnose_deployment(home, view, is_starting=True)
        # Running members confirm the ledger's clock within seconds, so a clock error gets a shorter wait.
        until_s = min(patience_s, CLOCKS_S) if isinstance(error, ClockSkew) else patience_s
        if error and (isinstance(error, NotAMember | OtherVersion) or waited_s > until_s):
            raise error
        if view and view.waits_for == NO_STAKE:  # waiting would not provide a stake
            return view
        # Some providers may be offline for a long time, so wait only briefly for their offers.
        if view and not error and (not view.offers_missing or waited_s > QUIET_S):
            return view
        if view and waited_s > QUIET_S and view.waits_for not in ("", reported) and not isinstance(error, ClockSkew):
            reported = view.waits_for
            progress(f"waiting for {reported}")
        time.sleep(0.05)


def find_clock_error(view: NodeView | None) -> QuorateError | None:
    """Return an error if the ledger is refusing work because of its clock, or else None."""
    cause = view.waits_for.removeprefix("the ledger: ") if view else ""
    return build_unavailable_error(cause) if is_about_clock(cause) else None


def diagnose_deployment(home: Path, view: NodeView | None, *, is_starting: bool = False) -> QuorateError | None:
    """Return the error for the most serious problem of a started deployment, or None if it is healthy or only drained.

    `view` is the response of its node. With `is_starting`, problems that waiting does not solve are ignored. A node of
    release 0.3.0 lists no problems, so `removed` and `waits_for` are read too.
    """
    stopped = [process for process in recorded(home) if not is_alive(process)]
    for process in stopped:
        if (end := process.last_end) and end.error and end.error.kind == OtherVersion.__name__:
            return _failed_start(home, process.name, end)
    if stopped or view is None:
        name = stopped[0].name if stopped else "node"
        return WorldError(f"the process {name} is not responding", field=name, fix=f"see {home / name / 'log.txt'}")
    for problem in () if is_starting else view.problems[:1]:
        if kind := describe_problem_code(problem.code).error:
            return kind(problem.cause, field="node", fix=problem.fix)
    if view.removed:
        fix = "run quorate node stop; to take part again, join under another QUORATE_HOME"
        return NotAMember(f"{view.name} is no longer a member of the network", field="node", fix=fix)
    if not view.waits_for:
        return None
    if view.waits_for == NO_STAKE:
        return WorldError(f"the node is running, but is waiting for {NO_STAKE}", field="node")
    if skew := find_clock_error(view):
        return skew
    addresses = ", ".join(load_config(home / "node" / "config.json").connect)
    fix = (
        f"see {home / 'node' / 'log.txt'}"
        if view.peers
        else f"check that the node can reach {addresses} and is still a member; node/log.txt may name the cause"
    )
    message = f"the node is running, but is still waiting for {view.waits_for}"
    for problem in view.problems[:1]:
        if problem.code in ("second_copy", "ledger_halted"):
            message, fix = f"{message}, because {problem.cause}", problem.fix
        elif problem.code == "disk_full" or (problem.code == "ledger_unreachable" and view.peers):
            fix = problem.fix
    return WorldError(message, field="node", fix=fix)


def is_up(home: Path) -> bool:
    return any(is_alive(process) for process in (*recorded(home), recorded_supervisor(home)))


def has_open_jobs(home: Path) -> bool:
    """Return whether any process under `home` reports jobs in progress."""
    return any(_get_json(home / process.name / "door.sock", "/v1/node").get("jobs_open") for process in recorded(home))


def supervise(home: Path) -> None:
    """Start the supervisor, which starts all recorded processes and outlives this command and its terminal."""
    together = is_local(str(home)) and not any(process.pid for process in recorded(home))
    with (home / SUPERVISOR_LOG).open("ab") as log:
        child = subprocess.Popen(
            [sys.executable, *(TOGETHER_ENTRY if together else SUPERVISOR_ENTRY), str(home)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=home,
            env=build_environment(home),
            start_new_session=True,
        )
    _record_supervisor(home, child.pid)


def _record_supervisor(home: Path, pid: int) -> None:
    running = mark_started(Process("supervisor", "supervisor", 0), pid)
    (home / SUPERVISOR).write_bytes(msgspec.json.encode(running))


def is_supervised(home: Path) -> bool:
    """Return whether the supervisor is running, so that a process that exits is restarted."""
    return is_alive(recorded_supervisor(home))


def end_supervisor(home: Path) -> None:
    """Stop the supervisor. The other processes keep running, but are no longer restarted."""
    stop([recorded_supervisor(home)])
    (home / SUPERVISOR).unlink(missing_ok=True)


def overview(api_socket: Path) -> dict[str, Any]:
    """Return the network status that the requester's node reports, or an empty dict if it does not respond."""
    found = _get_json(api_socket, "/v1/network")
    return msgspec.structs.asdict(from_plain(found, NetworkView)) if found else {}


def node_view(home: Path) -> NodeView | None:
    """Return the status of the deployment's node, or None if it does not respond."""
    found = _get_json(home / API_SOCKET, "/v1/node", ANSWER_S)
    return from_plain(found, NodeView) if found else None


def _get_json(api_socket: Path, path: str, timeout_s: float = 2) -> dict[str, Any]:
    import http.client

    with contextlib.suppress(OSError, ValueError, http.client.HTTPException), socket.socket(socket.AF_UNIX) as plain:
        plain.settimeout(timeout_s)
        plain.connect(str(api_socket))
        connection = http.client.HTTPConnection("localhost")
        connection.sock = plain
        connection.request("GET", path)
        response = connection.getresponse()
        found = json.loads(response.read())
        return found if response.status == 200 and isinstance(found, dict) else {}
    return {}


def status(home: Path) -> list[ProcessStatus]:
    """Return the status of every recorded process."""
    return [
        ProcessStatus(
            p.name, p.role, p.pid, is_alive(p), p.port, memory_kib(p.pid) if is_alive(p) else 0, p.ends, p.last_end
        )
        for p in recorded(home)
    ]


def memory_kib(pid: int) -> int:
    """Return the proportional set size in KiB (proc(5), smaps_rollup), or 0 if it is unavailable."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                return int(line.split()[1])
    return 0


def down(home: Path, *, purge: bool = False) -> list[str]:
    """Stop all recorded processes, if any, and return the names of those that were running. With `purge`, also delete
    the network and its keys. Raise NetworkRunning, and change nothing, if another machine or container is running the
    deployment."""
    require_not_running_elsewhere(home)
    ran = [process.name for process in recorded(home) if is_alive(process)]  # under systemd, the supervisor stops them
    end_supervisor(home)
    agents = [f"agent {name}" for name in stop_agents(home)]
    running = [process for process in recorded(home) if is_alive(process)]
    stop(running)
    (home / RECORD).unlink(missing_ok=True)
    (home / API_SOCKET).unlink(missing_ok=True)
    _end_warm(home)
    if purge and has_deployment(home):
        remove_deployment(home)
    return [*agents, *dict.fromkeys([*ran, *(process.name for process in running)])]


def has_deployment(home: Path) -> bool:
    """Return whether `home` contains a deployment, even a partly created one."""
    return any((home / name).exists() for name in ("network.cbor", "authority.key", "node/identity.key"))


def _end_warm(home: Path) -> None:
    """Stop the pre-started command processes and remove their files. No new one starts while the API is down."""
    stop(warm_processes(home))
    with contextlib.suppress(OSError):
        for path in (home / WARM).iterdir():
            if path.is_socket() or path.name.startswith(RECORD):
                path.unlink(missing_ok=True)
        (home / WARM).rmdir()


def remove_deployment(home: Path) -> None:
    """Delete the files that a deployment creates. The home directory stays if it contains other files."""
    others = (path.name for path in home.glob("client-*"))
    for name in ("client", "artefacts", "agents", *others, *process_names(home)):
        shutil.rmtree(home / name, ignore_errors=True)
    for name in ("network.cbor", "authority.pem", "authority.key", "artefact.key", RECORD, SUPERVISOR, SUPERVISOR_LOG):
        (home / name).unlink(missing_ok=True)
    remove_copies(home)
    for name in (f"{SUPERVISOR_LOG}.1", FORMAT_FILE):
        (home / name).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        home.rmdir()


@contextlib.contextmanager
def disk_errors(home: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        kind = DiskFull if error.errno in DISK_FULL_CODES else WorldError
        raise kind(
            f"the home directory {home} cannot be used: {error.strerror}",
            field="QUORATE_HOME",
            fix="choose a directory that you can write to",
        ) from None


def node_ids(home: Path) -> dict[str, str]:
    """Return the node id of each process of a local network, by name. `quorate explain` shows a prefix of this id."""
    genesis = load_genesis(home)
    names = {account.name: node_id(account.bundle).hex() for account in genesis.accounts}
    return {**names, "sequencer": node_id(genesis.ledger[0]).hex()}
