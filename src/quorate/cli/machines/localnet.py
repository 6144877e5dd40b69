"""`quorate localnet`: a whole network on this machine, one process for each party."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import App, Parameter
from msgspec import structs

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.options.cap_options import CapOptions
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.options.listener_options import ListenerOptions, listener_json, say_listener
from quorate.cli.purge import confirm_home_purge
from quorate.cli.terminal import foreground, render
from quorate.errors import InvalidField, NoNetwork
from quorate.execute.sandbox.host_requirements import REQUIRED_PROGRAM
from quorate.home.config import home_folder, home_of_any_format, load_config, load_genesis
from quorate.home.paths import API_SOCKET, CONTAINERS_FOLDER
from quorate.home.processes import warm_processes
from quorate.model.demands import operators_named
from quorate.model.network import DRAW_BLOCKS_MAX, FEE_PER_MILLE_MAX, SCORE_AT_START, Genesis
from quorate.model.nodes.device_profiles import profile_named
from quorate.model.offer import DeviceClass

if TYPE_CHECKING:
    from quorate.node.deployment.configs import Switches
    from quorate.node.deployment.control import ProcessStatus
    from quorate.node.deployment.localnet import LocalNet
    from quorate.node.deployment.new_network import Founding

app = App(
    name="localnet",
    help="Start, inspect and stop a network on this machine.",
    help_epilogue=epilogue(
        "quorate localnet up --nodes 4\nquorate localnet status\nquorate localnet down",
        errors.NoNetwork,
        errors.NetworkRunning,
        errors.WorldError,
    ),
)

PROVIDERS_MAX = 64


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class KeptOptions(ListenerOptions, CapOptions):
    """The options of `localnet up` that are saved and reused by later starts."""

    keep: int | None = None
    """Keep all job data for at least this many days; later starts remember it. By default, providers delete inputs and
    results 2 days after settlement and your node after 30; jobs and receipts are deleted after a year."""
    operators: str | None = None
    """For a new network: names for the operators of its first providers, such as acme,north,uni."""
    containers: Annotated[
        bool | None,
        Parameter(
            negative="--no-containers",
            help="Let the providers run containers; later starts remember it. Only the kernel isolates a container "
            f"from this machine. Needs {REQUIRED_PROGRAM}.",
        ),
    ] = None
    sim_enclave: Annotated[bool | None, Parameter(negative="--no-sim-enclave")] = None
    """Let the providers offer a SIMULATED enclave; later starts remember it (default: on only in a new local
    network)."""
    uptime: float | None = None
    """Promise to be online for this percentage of all hours, such as 99; later starts remember it. Missing more hours
    costs reputation and stake (default: 0, no promise)."""
    runs_jobs: Annotated[bool | None, Parameter(negative="--no-runs-jobs")] = None
    """Let your node run your jobs itself, for free, unless you request a proof; later starts remember it."""
    device_class: DeviceClass | None = None
    """The device class of your node (default: Gateway); later starts remember it. A Minimal node runs no job itself."""

    def switches(self) -> Switches:
        from quorate.node.deployment.configs import Switches, promised_per_mille

        return Switches(
            uptime_per_mille=None if self.uptime is None else promised_per_mille(self.uptime),
            keep_days=self.keep,
            containers=self.containers,
            door=self.tcp_listener(),
            sim_enclave=self.sim_enclave,
            caps=self.caps(),
            runs_jobs=self.runs_jobs,
            device_class=self.device_class,
        )


NONE_GIVEN = KeptOptions()


@app.command(
    help_epilogue=epilogue(
        "quorate localnet up --nodes 4\nquorate --home ~/second localnet up   # a second network beside it",
        errors.NetworkRunning,
        errors.PortTaken,
        errors.PathTooLong,
        errors.DiskFull,
        errors.UnsupportedMachine,
        errors.InvalidField,
        errors.WorldError,
        done="every provider is ready",
    )
)
def up(
    *,
    nodes: int | None = None,
    threshold: str | None = None,
    reputation_gate: int | None = None,
    draw_blocks: int | None = None,
    kept: KeptOptions = NONE_GIVEN,
    output: OutputOptions = PLAIN,
) -> int:
    """Start a network on this machine: providers, a ledger for payments, and your own node.

    Each is a process with its own keys and store, and they communicate over mutual TLS on 127.0.0.1. The keys are kept
    until `down --purge`. A process that exits is restarted, and `status` shows why it exited. The network keeps running
    when you close the terminal.

    Parameters
    ----------
    nodes
        The number of providers in a new network (default: 4). A stopped network restarts with the providers it had.
    threshold
        For a new network: the fraction of a job's providers that must agree, unless the job sets its own (default:
            7/10).
    reputation_gate
        For a new network: the lowest reputation score with which a provider can get jobs, from 0 to the initial score
            of 500 (default: 200).
    draw_blocks
        For a new network: which ledger block seeds the random choice of a job's providers. 0 is the block that reserves
            the money; 1 is the next block, so that nobody sees a draw before the money is reserved (default: 0).
    """
    from quorate.node.deployment import control, localnet

    if nodes is not None and not 1 <= nodes <= PROVIDERS_MAX:
        raise InvalidField(
            f"a local network cannot have {nodes} providers",
            field="nodes",
            limit=f"1 to {PROVIDERS_MAX}",
            fix="pass --nodes a number in this range",
        )
    founding = rules_of(threshold, reputation_gate, draw_blocks)
    if kept.operators is not None:
        founding = founding._replace(operators=_parse_operators(kept.operators, nodes or localnet.NODES))
    if kept.containers:
        require_containers()
    home = home_folder()
    switches = kept.switches()
    foreground.on_interruption("interrupted; the processes that had started were stopped")
    began = time.monotonic()
    net = localnet.up(home, nodes, progress=render.note, founding=founding, switches=switches)
    took_ms = 1000 * (time.monotonic() - began)
    if output.json:
        processes = [plain_process(item) for item in control.status(home)]
        where = {"network": net.network.hex(), "home": str(home), "door": str(net.door), **listener_json(home)}
        render.say_json({**where, "processes": processes})
        return 0
    _print_started(net, home, took_ms, nodes, founding)
    return 0


def _parse_operators(names: str, providers: int) -> tuple[str, ...]:
    operators = operators_named(names)
    if len(operators) > providers:
        message = (
            f"--operators lists {len(operators)} names, but the network has only {render.plural(providers, 'provider')}"
        )
        raise InvalidField(message, field="operators", fix=f"pass --nodes {len(operators)}")
    return operators


def require_containers() -> None:
    from quorate.execute.containers.engine import diagnose_containers

    if problem := foreground.run(diagnose_containers):
        raise errors.UnsupportedMachine(problem, field="containers")


def _print_started(net: LocalNet, home: Path, took_ms: float, nodes: int | None, founding: Founding) -> None:
    """Print what is running now, and where that differs from what was requested."""
    from quorate.node.deployment.configs import process_names

    providers = sum("provider" in process.role.split("+") for process in net.processes)
    render.say(f"network {net.network.hex()}")
    since = "was already up" if net.was_up else f"up in {render.duration(took_ms)}"
    render.say(
        f"{since}: {render.plural(providers, 'provider')}, a ledger for payments and your node, "
        f"{render.plural(len(net.processes), 'process')}"
    )
    say_listener(home)
    if kept := _describe_differing_rules(load_genesis(home), founding):
        render.note(f"the network already exists and keeps its {kept}")
    if set(founding.operators) - {account.operator for account in load_genesis(home).accounts}:
        render.note("the network already exists and keeps its operators")
    if nodes not in (None, providers):
        render.note(f"the network already exists and keeps its {render.plural(providers, 'provider')}")
    if days := load_config(home / "node" / "config.json").keep_days:
        render.note(f"everything is kept for at least {render.plural(days, 'day')}")
    if load_config(home / "provider-1" / "config.json").containers:
        render.note("containers are turned on: only the kernel isolates them from this machine")
    for name in process_names(home):
        if profile := profile_named(load_config(home / name / "config.json").device_profile):
            render.note(f"{name} has the profile {profile.described}")
    render.note(f"home {home}")
    unchecked = "" if providers > 2 else " --proof trust"  # too few providers for the default check
    render.note(f"next: quorate run script.py --file data.csv{unchecked}")


def rules_of(
    threshold: str | None, reputation_gate: int | None, draw_blocks: int | None, fee_per_mille: int = 0
) -> Founding:
    """Validate the given rules for a new network, and return them with defaults for the rest."""
    from quorate.node.deployment.new_network import Founding

    given: dict[str, Any] = {}
    if threshold is not None:
        given["threshold"] = _parse_fraction(threshold)
    if reputation_gate is not None:
        given["reputation_gate"] = require_up_to(SCORE_AT_START, reputation_gate, "reputation_gate")
    if fee_per_mille:
        given["fee_per_mille"] = require_up_to(FEE_PER_MILLE_MAX, fee_per_mille, "fee_per_mille")
    if draw_blocks is not None:
        given["draw_blocks"] = require_up_to(DRAW_BLOCKS_MAX, draw_blocks, "draw_blocks")
    return Founding(**given)


def _describe_differing_rules(genesis: Genesis, founding: Founding) -> str:
    """Describe the existing network's rules if they differ from `founding`, or else return ""."""
    rules = (genesis.threshold, genesis.reputation_gate, genesis.draw_blocks)
    if rules == (founding.threshold, founding.reputation_gate, founding.draw_blocks):
        return ""
    (part, whole), gate, blocks = rules
    return f"threshold {part}/{whole}, reputation gate {gate} and draw_blocks {blocks}"


def _parse_fraction(text: str) -> tuple[int, int]:
    """Parse a fraction such as `2/3`. Its range (above 1/2, at most 1) is validated later, with the genesis."""
    part, slash, whole = text.partition("/")
    if not (slash and part.isdecimal() and whole.isdecimal() and len(text) <= 16):
        raise InvalidField(
            f"{text[:32]!r} is not a fraction of two integers",
            field="threshold",
            limit="a fraction",
            fix="pass a fraction such as --threshold 2/3",
        )
    return int(part), int(whole)


def require_up_to(maximum: int, number: int, field: str) -> int:
    """Return `number`, or raise InvalidField unless it is between 0 and `maximum`."""
    if not 0 <= number <= maximum:
        raise InvalidField(
            f"the value {number} is out of range",
            field=field,
            limit=f"0 to {maximum}",
            fix="pass a number in this range",
        )
    return number


@app.command(
    help_epilogue=epilogue(
        "quorate localnet status",
        errors.NoNetwork,
        errors.WorldError,
        done="every process of the network is running",
    )
)
def status(*, output: OutputOptions = PLAIN) -> int:
    """Show each process of the network: whether it is running, its port, its memory and its node id."""
    from quorate.node.deployment import control, shared_home
    from quorate.node.deployment.localnet import require_local

    home = home_folder()
    require_local(home, "quorate node status")
    shared_home.require_not_running_elsewhere(home)
    processes = control.status(home)
    if not processes:
        raise _no_network(home)
    seen = control.overview(home / API_SOCKET)
    alive = all(process.alive for process in processes)
    supervised = control.is_supervised(home)
    ids = control.node_ids(home)
    warm = [{"pid": process.pid, "memory_kib": control.memory_kib(process.pid)} for process in warm_processes(home)]
    if output.json:
        overview = {**_overview(home, seen), "alive": alive, "supervised": supervised}
        plain = [{**plain_process(item), "node": ids.get(item.name, "")} for item in processes]
        render.say_json({**overview, "processes": plain, "warm": warm})
    else:
        for line in (*_format_overview(home, seen), *map(_format_warm_process, warm)):
            render.say(line)
        say_listener(home)
        rows = [(*process_row(item), ids.get(item.name, "")[:8]) for item in processes]
        render.say_table(("process", "role", "state", "pid", "port", "memory", "node"), rows)
        for line in describe_exits(processes):
            render.say_wrapped(line)
        if not supervised:
            render.note(
                "no supervisor is running, so a process that exits is not restarted; fix: run quorate localnet up"
            )
    if alive:
        return 0
    stopped = [process.name for process in processes if not process.alive]
    error = errors.WorldError(
        f"these processes of the local network have stopped: {', '.join(stopped)}",
        field="localnet",
        fix=f"see {home}/{stopped[0]}/log.txt; "
        + ("the supervisor restarts them automatically" if supervised else "run quorate localnet up to restart them"),
    )
    if output.json:
        return exit_code(error)
    raise error


@app.command(
    help_epilogue=epilogue(
        "quorate localnet down\nquorate localnet down --purge   # keys, stores and results go too",
        errors.NetworkRunning,
        errors.PolicyRefused,
        errors.WorldError,
        done="nothing of the network is running",
    )
)
def down(*, purge: bool = False, yes: bool = False, output: OutputOptions = PLAIN) -> int:
    """Stop every process of the network. Keys, stores and results are kept for the next `up`.

    Parameters
    ----------
    purge
        Also delete the network's keys, stores and results under QUORATE_HOME. Other files there are kept.
    yes
        Purge without asking, even if unspent notes or tickets are lost.
    """
    from quorate.node.deployment.localnet import require_local

    home = home_of_any_format()
    require_local(home, "quorate node stop")
    losses = confirm_home_purge(home, yes=yes, as_json=output.json) if purge else []
    foreground.on_interruption("interrupted; run quorate localnet down again")
    farewell = f"removed the network under {home}" if purge else "kept its keys and stores (--purge removes them)"
    return stop_deployment(home, farewell, losses, purge=purge, as_json=output.json)


def stop_deployment(home: Path, farewell: str, losses: list[str], *, purge: bool, as_json: bool) -> int:
    """Stop the processes under `home` and print their names. Print `farewell` too if a network was set up there."""
    from quorate.node.deployment import control

    was_made = (home / "network.cbor").exists()
    stopped = control.down(home, purge=purge)
    if was_made:
        delete_unpacked(home)
    if as_json:
        render.say_json({"stopped": stopped, "purged": purge, "home": str(home), "destroyed": losses})
        return 0
    render.say(f"stopped {', '.join(stopped)}" if stopped else "nothing is running")
    if was_made:
        render.note(farewell)
    return 0


def delete_unpacked(home: Path) -> None:
    """Delete the images and wheels that killed providers have left unpacked, because no process would do so later."""
    from quorate.execute.containers.roots import delete_roots  # slow imports
    from quorate.execute.native.store import NativeStore
    from quorate.execute.packages.idle_entries import delete_idle

    for folder in home.glob(f"*/{CONTAINERS_FOLDER}"):
        delete_roots(folder)
    delete_idle(NativeStore().cache)


def _format_warm_process(process: dict[str, int]) -> str:
    """Describe a warm process: one that keeps the command's code loaded, so that the command starts faster."""
    memory = render.size(process["memory_kib"] << 10)
    return f"warm     pid {process['pid']} ({memory}) keeps quorate compute loaded; it ends when idle"


def _no_network(home: Path) -> NoNetwork:
    exists = (home / "network.cbor").exists()
    message = f"the network under {home} is not running" if exists else f"there is no network under {home}"
    return NoNetwork(message, field="QUORATE_HOME", fix="run quorate localnet up")


def describe_exits(processes: Sequence[ProcessStatus]) -> list[str]:
    """Return one sentence for each process that exited without being asked to."""
    lines = []
    for process in processes:
        if process.last_end is None:
            continue
        end = process.last_end
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(end.at_ms / 1000))
        often = "ended once" if process.ends == 1 else f"ended {process.ends} times, last"
        log = f"Last line of its log: {end.last_line}" if end.last_line else "Its log is empty."
        lines.append(
            f"{process.name} {often} at {when}, after {render.duration(1000 * end.after_s)}: it {end.how}. {log}"
        )
    return lines


def plain_process(process: ProcessStatus) -> dict[str, Any]:
    return {**process._asdict(), "last_end": structs.asdict(process.last_end) if process.last_end else None}


def process_row(process: ProcessStatus) -> tuple[object, ...]:
    memory = render.size(process.memory_kib << 10) if process.alive else "-"
    return (process.name, process.role, "alive" if process.alive else "stopped", process.pid, process.port, memory)


def _overview(home: Path, seen: dict[str, Any]) -> dict[str, Any]:
    return {"home": str(home), "door": str(home / API_SOCKET), "answers": bool(seen), **seen, **listener_json(home)}


def _format_overview(home: Path, seen: dict[str, Any]) -> list[str]:
    if not seen:
        return [f"home     {home}", "API      does not respond"]
    return [
        f"network  {seen.get('network', '')}",
        f"home     {home}",
        (
            f"offers   {seen.get('standing_offers', 0)} standing; jobs open {seen.get('jobs_open', 0)}; ledger height "
            f"{seen.get('ledger_height', 0)}"
        ),
        *([f"disk     the node accepts no new work: {seen['lacks']}"] if seen.get("lacks") else []),
    ]
