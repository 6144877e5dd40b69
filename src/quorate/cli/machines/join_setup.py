"""The setup after `quorate node join` is admitted: installs runtimes, and reports on them, systemd and the port."""

from __future__ import annotations

import os
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal, NamedTuple

from cyclopts import Parameter

from quorate import errors
from quorate.cli.terminal import render
from quorate.home.config import load_config
from quorate.home.paths import default_home_path
from quorate.model.program import NATIVE

if TYPE_CHECKING:
    from quorate.node.deployment.user_unit import UnitReport

AUTO = "auto"  # install the native runtime, or FALLBACK if that is unavailable
FALLBACK = "python"
OFFERED_WITHIN_S = 20.0  # how long to wait for the running node to offer a new runtime
POLL_S = 0.2


class SetupPlan(NamedTuple):
    """The runtimes to install (or just `AUTO`), and whether to enable a systemd unit."""

    runtimes: tuple[str, ...]
    unit: bool

    @property
    def is_empty(self) -> bool:
        return not self.runtimes and not self.unit


class RuntimeReport(NamedTuple):
    """The outcome of adding a runtime: `ready` if the node offers it, `installed` if it only passed its self-test."""

    name: str
    state: Literal["ready", "installed", "unavailable"]
    detail: str = ""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class SetupOptions:
    """The options that control how much of the machine the command sets up."""

    runtimes: str | None = None
    """Runtimes to add, such as native,python; none; or auto: native if it can run, else python."""
    unit: Annotated[bool | None, Parameter(negative="--no-unit")] = None
    """Enable a systemd user unit, which starts the node at boot."""
    no_start: bool = False
    """Only become a member. Then start it with quorate node start, or with systemd."""

    def plan(self, home: Path, *, runs_programs: bool, as_json: bool) -> SetupPlan:
        """Decide what to set up. Raise InvalidField for an unknown runtime, before the invitation is used.

        Setup is the default only when a person at a terminal joins as a provider from the default home. A script or a
        second home must not start a large download or enable a unit without an explicit option.
        """
        from quorate.execute.runtimes.published import runtime_named

        is_attended = sys.stderr.isatty() and sys.stdout.isatty() and not as_json and not self.no_start
        by_default = runs_programs and is_attended and home == Path(default_home_path())
        wanted = (AUTO if by_default else "none") if self.runtimes is None else self.runtimes
        names = () if wanted == "none" else tuple(dict.fromkeys(name.strip() for name in wanted.split(",")))
        for name in () if names == (AUTO,) else names:
            if name != NATIVE:
                runtime_named(name)
        return SetupPlan(names, by_default if self.unit is None else self.unit)


def add_runtimes(home: Path, names: tuple[str, ...]) -> list[RuntimeReport]:
    """Install the runtimes `names` for the node under `home`. A failure is reported in the result, not raised."""
    from quorate.node.deployment.saved_environment import build_environment

    if not names:
        return []
    os.environ.update(build_environment(home))  # use the node's saved settings, such as its package index
    if names != (AUTO,):
        return [_add_runtime(home, name) for name in names]
    native = _add_runtime(home, NATIVE)
    return [native, _add_runtime(home, FALLBACK)] if native.state == "unavailable" else [native]


def _add_runtime(home: Path, name: str) -> RuntimeReport:
    from quorate.cli.runtime import install_runtime
    from quorate.node.deployment import control

    render.note_field("adding", f"the runtime {name}")
    try:
        program, _ = install_runtime(name)
    except (errors.QuorateError, OSError) as error:
        return RuntimeReport(name, "unavailable", str(error))
    if not control.is_up(home) or "provider" not in load_config(home / "node" / "config.json").roles:
        return RuntimeReport(name, "installed")
    deadline = time.monotonic() + OFFERED_WITHIN_S
    while not ((view := control.node_view(home)) and program.capabilities[0] in view.capabilities):
        if time.monotonic() > deadline:
            return RuntimeReport(name, "installed", "the node does not offer it; fix: see quorate node status")
        time.sleep(POLL_S)
    return RuntimeReport(name, "ready")


def note_restart(home: Path) -> None:
    """Tell the operator that the node under `home` is about to be restarted, and whether that halts the ledger."""
    from quorate.cli.machines.halt_warning import predict_halt

    render.note_field("restart", "the running node is stopped, and systemd starts it again")
    if warning := predict_halt(home):
        render.note_field("warning", warning)


def note_runtimes(runtimes: list[RuntimeReport]) -> None:
    for runtime in runtimes:
        render.note_field("runtime", f"{runtime.name} {runtime.state}" + (runtime.detail and f": {runtime.detail}"))


def note_setup(runtimes: list[RuntimeReport], unit: UnitReport) -> None:
    """Print the setup outcome of each runtime and of the systemd unit."""
    note_runtimes(runtimes)
    if unit.starts_at_boot:
        render.note_field("unit", f"{unit.name} is enabled: the node starts at boot")
        if unit.detail:
            render.note_field("unit", f"{unit.detail}; fix: {unit.fix}")
    elif unit.state == "needs_linger":
        render.note_field("unit", f"{unit.detail}. To start it at boot, an administrator runs: {unit.fix}")
    elif unit.state == "skipped":
        render.note_field("unit", unit.detail or "none was set up; to start at boot: quorate node join --unit")
    else:
        render.note_field("unit", f"the node will not start at boot: {unit.detail}; fix: {unit.fix}")
    if unit.settings:
        render.note_field("settings", f"saved for every start: {', '.join(unit.settings)}")


def note_port(home: Path) -> None:
    """Print a note if the provider listens on a port other than the documented default."""
    from quorate.model.nodes.addresses import parse_endpoint
    from quorate.node.chosen_address import PROVIDER_PORTS, has_fixed_port

    config = load_config(home / "node" / "config.json")
    if not config.listen_is_chosen or not config.listen:
        return
    host, port = parse_endpoint(config.listen, "listen")
    if has_fixed_port(config, host) and port != PROVIDER_PORTS[0]:
        render.note_field("port", f"this provider uses TCP port {port}, and not the usual {PROVIDER_PORTS[0]}")
