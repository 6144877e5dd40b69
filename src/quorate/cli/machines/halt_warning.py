"""Explains a halted ledger: when stopping this machine would halt it, or when too few founding validators run."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.api import endpoints
from quorate.cli.terminal import foreground
from quorate.client.node_address import api_client_of_process
from quorate.errors import QuorateError, WorldError
from quorate.home.paths import spans_machines
from quorate.home.processes import is_alive, recorded
from quorate.model.responses.views import LedgerView, NodeView

RESPONSE_S = 10.0
"""A short timeout, so that an unresponsive node does not delay the stop command for long."""
CONSEQUENCE = "the ledger is halted for all members, and no job can start or be paid"


def predict_halt(home: Path) -> str:
    """Return a warning if stopping the processes under `home` may halt the ledger, or else ""."""
    running = [one for one in recorded(home) if is_alive(one)] if spans_machines(str(home)) else []
    replica = next((one for one in running if {"sequencer", "validator"} & set(one.role.split("+"))), None)
    if replica is None:
        return ""
    if (views := _fetch_views(home, replica.name)) is None:
        return f"the process {replica.name} did not respond, so it is unknown whether this stop halts the ledger"
    node, ledger = views
    if "sequencer" not in node.roles:
        return describe_halt(ledger, node.node)
    has_others = node.peers >= len(running)  # a peer besides this machine's other processes
    return f"this machine runs the sequencer, so {CONSEQUENCE} until it starts again" if has_others else ""


def describe_halt(ledger: LedgerView, own: str) -> str:
    """Return a warning if the reachable validators cannot make blocks without the one with the id `own`."""
    is_voting = any(one.power and one.id == own for one in ledger.validators)
    if not is_voting or not (names := _name_blocking_absentees(ledger, own)):
        return ""
    return f"{CONSEQUENCE}: a third or more of the votes is missing ({names}); fix: run quorate node start there"


@contextmanager
def explain_missing_founders(home: Path) -> Iterator[None]:
    """Add the cause to a start-up timeout if the ledger has no block yet because too few founders are running."""
    try:
        yield
    except WorldError as timeout:
        views = _fetch_views(home, "validator") if timeout.field == "node" and (home / "validator").is_dir() else None
        if views is None or views[1].height or not (names := _name_blocking_absentees(views[1])):
            raise
        raise WorldError(
            f"the node is running, but the ledger has not begun, because it does not reach the founders {names}",
            field="node",
            fix="wait until they have run quorate node start, and this node goes on by itself; if they have, compare "
            "the network's id again, and check the firewalls",
        ) from None


def _name_blocking_absentees(ledger: LedgerView, stopped: str = "") -> str:
    """Return the operators of the validators that are unreachable or `stopped`, or "" if they hold under 1/3 of
    votes."""
    absent = [one for one in ledger.validators if one.power and (one.id == stopped or not one.reached)]
    is_blocking = 3 * sum(one.power for one in absent) >= sum(one.power for one in ledger.validators)
    return ", ".join(sorted(one.operator for one in absent)) if is_blocking else ""


def _fetch_views(home: Path, process: str) -> tuple[NodeView, LedgerView] | None:
    """Return what `process` reports about itself and the ledger, or None if it does not respond in time."""

    async def fetch() -> tuple[NodeView, LedgerView]:
        api = api_client_of_process(home, process)
        try:
            async with asyncio.timeout(RESPONSE_S):
                return await api.ask(endpoints.node_state, None), await api.ask(endpoints.ledger_state, None)
        finally:
            await api.close()

    try:
        return foreground.run(fetch)
    except (QuorateError, TimeoutError):
        return None
