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
from quorate.home.config import NodeConfig, check_socket_path, load_config, load_genesis
from quorate.home.home_format import CARRIED, FIRST, SECOND, TODAY, format_of
from quorate.home.paths import DOOR, FORMAT_FILE, WARM, is_local, start_command, stop_command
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
from quorate.node.deployment.agents import running_agents, stop_agents
from quorate.node.deployment.configs import AS_BEFORE, Switches, checked_switches, configure, process_names
from quorate.node.deployment.migration import CarryOver, Migrated, migrate, remove_copies
from quorate.node.deployment.saved_environment import build_environment
from quorate.node.deployment.shared_home import require_not_running_elsewhere

ENDS_MAX = 3
CLOCKS_S = 10.0
START_TIMEOUT_S = 50.0
SEAT_S = 300.0
"""A validator takes a snapshot and catches up before it works."""
ANSWER_S = 20.0
"""A provider loads its HTTP server at the first question."""
QUIET_S = 3.0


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


@contextlib.contextmanager
def alone(home: Path) -> Iterator[None]:
    """Lets one command at a time make or start a deployment. Creates `home` if it is missing. Raises
    NetworkRunning if another machine or container is running the deployment."""
    check_socket_path(home / DOOR)
    while True:
        with disk_errors(home):
            home.mkdir(parents=True, exist_ok=True, mode=0o700)
            descriptor = os.open(home, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            if os.fstat(descriptor).st_nlink:  # else the command before has failed, and removed the folder
                require_not_running_elsewhere(home)
                yield
                return
        finally:
            os.close(descriptor)


def _unsaid(line: str) -> None:
    """For callers without a user."""


def start(home: Path, switches: Switches = AS_BEFORE, say: Callable[[str], None] = _unsaid) -> bool:
    """Starts the deployment, and returns whether it was up already. Waits until its node answers and, in a local
    network, has an offer of each provider. If that fails or is interrupted, stops what it has started."""
    load_genesis(home)
    with contextlib.ExitStack() as undo:
        with alone(home):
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


def serve_here(home: Path, switches: Switches = AS_BEFORE, say: Callable[[str], None] = _unsaid) -> NoReturn:
    """Turns this process into the supervisor of the deployment. It stops the deployment when it is asked to end."""
    load_genesis(home)
    with alone(home):
        if is_up(home):
            raise NetworkRunning(
                f"the node under {home} is running", field="QUORATE_HOME", fix=f"run {stop_command(home)}"
            )
        prepare(home, switches, say)
        _record_supervisor(home, os.getpid())
    os.chdir(home)
    os.execve(sys.executable, [sys.executable, *SUPERVISOR_ENTRY, str(home), "--foreground"], build_environment(home))


def prepare(home: Path, switches: Switches, say: Callable[[str], None] = _unsaid) -> None:
    """Migrates the home, and writes a configuration and a record for each process. If the deployment is up, only checks
    the switches."""
    was_up = is_up(home)
    with disk_errors(home):
        switches = checked_switches(home, switches, was_up=was_up)
        if was_up:
            if line := other_release_runs(home):
                say(line)
            return
        if format_of(home).number < TODAY.number:
            stop_agents(home)  # they outlive a killed node, and come back with the site
            say(str(migrate(home)))
        record(home, [_unstarted(config) for config in configure(home, switches)])


def _unstarted(config: NodeConfig) -> Process:
    return Process(config.name, "+".join(config.roles), int(config.listen.rpartition(":")[2] or 0), release=__version__)


def other_release_runs(home: Path) -> str:
    """What to tell the operator of a deployment that is up. Empty if this release has started it."""
    release = next((process.release or SECOND.release for process in recorded(home)), __version__)
    restart = f"{stop_command(home)}, then {start_command(home)}"
    return "" if release == __version__ else f"release {release} is still running; to run {__version__}: {restart}"


def migrate_home(home: Path, carry_over: CarryOver) -> Migrated | None:
    """Migrates without a start. None if the home has today's format."""
    if not any((home / name).exists() for name in ("network.cbor", "client/identity.key", CARRIED)):
        raise NoNetwork(
            f"{home} contains neither a network nor keys",
            field="QUORATE_HOME",
            fix="pass the old home directory with --home",
        )
    with alone(home):
        was = format_of(home)
        if was.number < TODAY.number and (is_up(home) or running_agents(home)):
            fix = f"run {'quorate localnet down' if was == FIRST else stop_command(home)}, then quorate node migrate"
            raise NetworkRunning(f"release {was.release} is still running under {home}", field="QUORATE_HOME", fix=fix)
        return migrate(home, carry_over)


def _await_start(home: Path, *, patient: bool) -> None:
    """Gives up if a process ends. With `patient`, it lets the supervisor start it again a few times."""
    ends_before = {process.name: process.ends for process in recorded(home)}
    providers = {name for name in process_names(home) if name.startswith("provider-")}
    deadline, view = time.monotonic() + START_TIMEOUT_S, None
    while time.monotonic() < deadline:
        for process in recorded(home):
            keeps_ending = process.ends - ends_before.get(process.name, 0) >= ENDS_MAX
            if process.last_end and (keeps_ending or not patient):
                raise _failed_start(home, process.name, process.last_end)
        view = node_view(home)
        if providers and clock_trouble(view):
            return  # no offer will come, and `ledger confirm-clock` needs the processes
        # Offers stand over a restart, but only providers that are connected are drawn. One peer is the sequencer.
        if view and min(view.offers, max(0, view.peers - 1)) >= len(providers.difference(view.removed_founders)):
            return
        time.sleep(0.05)
    if any(_asked(home / name / "door.sock", "/v1/node").get("service", "serving") != "serving" for name in providers):
        return  # its offer will not come
    awaited = f"all {len(providers)} providers to connect and post their offers" if view else "the node to respond"
    raise WorldError(
        f"the network did not start: timed out waiting for {awaited}",
        limit=f"{START_TIMEOUT_S:.0f} s",
        fix=f"if this machine is busy, run {start_command(home)} again; otherwise see {home}/*/log.txt",
    )


def _failed_start(home: Path, name: str, end: ProcessEnd) -> QuorateError:
    """A process that got no certificate hands the class of its error on."""
    error, fix = end.error, f"see {home / name / 'log.txt'}, then {start_command(home)}"
    if error is None:
        return WorldError(f"{name} exited during startup: {end.last_line or 'its log is empty'}", field=name, fix=fix)
    kinds = (ClockSkew, NoNetwork, NotAMember, OtherVersion, WrongNetwork)
    kind = next((kind for kind in kinds if kind.__name__ == error.kind), WorldError)
    message = f"{error.message}, so {name} exited during startup"
    return kind(message, field=error.field or name, limit=error.limit, fix=error.fix or fix)


def await_service(home: Path, progress: Callable[[str], None], patience_s: float = START_TIMEOUT_S) -> NodeView:
    """Waits until the started node does its work. After an error it keeps running, and trying."""
    began, said = time.monotonic(), ""
    while True:
        view, waited_s = node_view(home), time.monotonic() - began
        trouble = trouble_of(home, view, is_starting=True)
        # The clocks of members that are up vouch for the ledger's within moments.
        until_s = min(patience_s, CLOCKS_S) if isinstance(trouble, ClockSkew) else patience_s
        if trouble and (isinstance(trouble, NotAMember | OtherVersion) or waited_s > until_s):
            raise trouble
        if view and view.waits_for == NO_STAKE:  # waiting does not bring one
            return view
        # Some providers may be away for long, so their offers are worth only a short wait.
        if view and not trouble and (not view.offers_missing or waited_s > QUIET_S):
            return view
        if view and waited_s > QUIET_S and view.waits_for not in ("", said) and not isinstance(trouble, ClockSkew):
            said = view.waits_for
            progress(f"waiting for {said}")
        time.sleep(0.05)


def clock_trouble(view: NodeView | None) -> QuorateError | None:
    """The error, if the ledger takes no work because of its clock."""
    cause = view.waits_for.removeprefix("the ledger: ") if view else ""
    return build_unavailable_error(cause) if is_about_clock(cause) else None


def trouble_of(home: Path, view: NodeView | None, *, is_starting: bool = False) -> QuorateError | None:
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
    if skew := clock_trouble(view):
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
    return any(_asked(home / process.name / "door.sock", "/v1/node").get("jobs_open") for process in recorded(home))


def supervise(home: Path) -> None:
    """Starts the supervisor, which starts all recorded processes. It keeps running after this command and its terminal
    have ended."""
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
    """Whether a process that ends is started again."""
    return is_alive(recorded_supervisor(home))


def end_supervisor(home: Path) -> None:
    """Ends the supervisor. Running processes go on, but are not started again if they end."""
    stop([recorded_supervisor(home)])
    (home / SUPERVISOR).unlink(missing_ok=True)


def overview(api_socket: Path) -> dict[str, Any]:
    """The network as the requester's node reports it. Empty if the node does not answer."""
    found = _asked(api_socket, "/v1/network")
    return msgspec.structs.asdict(from_plain(found, NetworkView)) if found else {}


def node_view(home: Path) -> NodeView | None:
    """What the node of a deployment says about itself. None if it does not answer."""
    found = _asked(home / DOOR, "/v1/node", ANSWER_S)
    return from_plain(found, NodeView) if found else None


def _asked(api_socket: Path, path: str, patience_s: float = 2) -> dict[str, Any]:
    import http.client

    with contextlib.suppress(OSError, ValueError, http.client.HTTPException), socket.socket(socket.AF_UNIX) as plain:
        plain.settimeout(patience_s)
        plain.connect(str(api_socket))
        connection = http.client.HTTPConnection("localhost")
        connection.sock = plain
        connection.request("GET", path)
        answer = connection.getresponse()
        found = json.loads(answer.read())
        return found if answer.status == 200 and isinstance(found, dict) else {}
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
    it also removes the whole network with its keys. It may be called if nothing runs. Raises NetworkRunning, and
    changes nothing, if another machine or container is running the deployment."""
    require_not_running_elsewhere(home)
    ran = [process.name for process in recorded(home) if is_alive(process)]  # under systemd, the supervisor stops them
    end_supervisor(home)
    agents = [f"agent {name}" for name in stop_agents(home)]
    running = [process for process in recorded(home) if is_alive(process)]
    stop(running)
    (home / RECORD).unlink(missing_ok=True)
    (home / DOOR).unlink(missing_ok=True)
    _end_warm(home)
    if purge and has_deployment(home):
        remove_deployment(home)
    return [*agents, *dict.fromkeys([*ran, *(process.name for process in running)])]


def has_deployment(home: Path) -> bool:
    """Also one that is only half made."""
    return any((home / name).exists() for name in ("network.cbor", "authority.key", "node/identity.key"))


def _end_warm(home: Path) -> None:
    """Ends the warm processes and removes their files. Without an API listener, no command starts a new one."""
    stop(warm_processes(home))
    with contextlib.suppress(OSError):
        for path in (home / WARM).iterdir():
            if path.is_socket() or path.name.startswith(RECORD):
                path.unlink(missing_ok=True)
        (home / WARM).rmdir()


def remove_deployment(home: Path) -> None:
    """Removes only files that a network has made. A folder with other files stays."""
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
    except OSError as fault:
        kind = DiskFull if fault.errno in DISK_FULL_CODES else WorldError
        raise kind(
            f"the home directory {home} cannot be used: {fault.strerror}",
            field="QUORATE_HOME",
            fix="choose a directory that you can write to",
        ) from None


def node_ids(home: Path) -> dict[str, str]:
    """The id of each process of a local network, by its name. `quorate explain` shows its beginning."""
    genesis = load_genesis(home)
    names = {account.name: node_id(account.bundle).hex() for account in genesis.accounts}
    return {**names, "sequencer": node_id(genesis.ledger[0]).hex()}
