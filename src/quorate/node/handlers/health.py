"""The status that a node reports about itself, whatever its roles are.

`list_problems` is the one definition of health. The status, the readiness probe, the metric `quorate_ready`, the list
of members and the dashboard all report its result.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

from quorate.crypto.checkpoints import faults_tolerated, tolerance
from quorate.errors import LedgerHalted, PolicyRefused, QuorateError
from quorate.jobs.ledger_refusals import build_unavailable_error, is_about_clock
from quorate.model.nodes.node_problems import PROBLEM_KINDS, NodeProblem
from quorate.model.responses.views import NO_STAKE, LedgerView, NodeView, ValidatorView
from quorate.node.ledger_copies.keeper import Keeper
from quorate.node.loop.loop_turn import in_turn
from quorate.node.node import Node
from quorate.node.roles.sequencer import Sequencer

LEDGER_CONNECTION = "a connection to the ledger"


def condition_of(node: Node) -> NodeView:
    own = node.members.get(node.node_id)
    parts = [role.condition() for role in node.roles]
    founders = (one for one in node.members.all() if one.joined_ms == node.genesis.created_ms)
    return NodeView(
        network=node.network.hex(),
        node=node.node_id.hex(),
        name=own.name if own else "",
        operator=own.operator if own else "",
        roles=tuple(role.name for role in node.roles),
        removed=node.members.is_removed,
        service=node.drain.state,
        waits_for=_find_awaited(node),
        peers=len(node.peers() - {node.node_id}),
        jobs_open=sum(part.jobs_open for part in parts),
        capabilities=tuple(word for part in parts for word in part.capabilities),
        offers=sum(part.offers for part in parts),
        offers_missing=sum(part.offers_missing for part in parts),
        protocol=node.members.protocol,
        removed_founders=tuple(one.name for one in founders if one.removed_ms),
        copies=(node.ports.copies.backlog() or "up to date") if node.ports.copies else "",
        problems=list_problems(node),
        ledger_copies=node.part(Keeper).describe(),
    )


def list_problems(node: Node) -> tuple[NodeProblem, ...]:
    """Return everything that is wrong with `node` now, the most serious first. A healthy node has no problems."""
    problems = [*_find_node_problems(node), *_find_ledger_problems(node)]
    for role in node.roles:
        # A ledger that is unreachable or halted does not respond either, and one report of it is enough.
        is_ledger_down = any(problem.code in ("ledger_unreachable", "ledger_halted") for problem in problems)
        problems += (one for one in role.list_problems() if not (is_ledger_down and one.code == "ledger_halted"))
    order = list(PROBLEM_KINDS)
    return tuple(sorted(problems, key=lambda problem: order.index(problem.code)))


def _find_node_problems(node: Node) -> Iterator[NodeProblem]:
    if node.members.is_removed:
        fix = "run quorate node stop; to take part again, join under another QUORATE_HOME"
        yield NodeProblem("removed", "this node is no longer a member of the network", fix)
    if node.ports.transport.has_second_copy():
        cause = "a second copy of this node is running with the same keys, and the two cut each other off"
        fix = "run quorate node stop on the copy, and let its machine join under a new QUORATE_HOME"
        yield NodeProblem("second_copy", cause, fix)
    yield from _report_error("disk_full", node.disk.require_room)
    yield from _report_error("not_serving", node.drain.require_serving)


def _find_ledger_problems(node: Node) -> Iterator[NodeProblem]:
    """Yield the problems that prevent the node from using the ledger."""
    awaited = _find_awaited(node)
    if awaited == LEDGER_CONNECTION:
        fix = "check that the machines of the ledger are running, and that this machine can reach them"
        yield NodeProblem("ledger_unreachable", "this node has no connection to the ledger", fix)
        return
    if (keeper := node.part(Keeper)).fix:
        yield NodeProblem("ledger_halted", keeper.summary, keeper.fix)
    yield from _report_error("ledger_halted", node.quorum_reads.require_quorum)
    if not is_about_clock(node.transactions.lack):
        yield from _report_error("ledger_disk_full", node.transactions.require_room)
    if is_about_clock(detail := awaited.removeprefix("the ledger: ")):
        error = build_unavailable_error(detail)
        yield NodeProblem("ledger_clock", error.message, error.fix)
    elif awaited == NO_STAKE:
        cause, _, fix = NO_STAKE.partition(": ")
        yield NodeProblem("waiting", f"this node is waiting for {cause}", fix)
    elif awaited and not node.disk.lack:
        yield NodeProblem("waiting", f"this node is waiting for {awaited}", "if this lasts, see the node's log.txt")


def _report_error(code: str, check: Callable[[], None]) -> Iterator[NodeProblem]:
    """Yield the error that `check` raises, if any, as a problem with `code`."""
    try:
        check()
    except QuorateError as error:
        yield NodeProblem(code, error.message, error.fix)


def summarize_problems(node: Node) -> str:
    """Return why the node is not ready, or "". The text is public, so it contains no paths or member names."""
    return "; ".join(dict.fromkeys(PROBLEM_KINDS[problem.code].summary for problem in list_problems(node)))


def _find_awaited(node: Node) -> str:
    """Return what the node or one of its roles still needs before it can work, or an empty text."""
    return _find_node_awaited(node) or next(filter(None, (role.condition().waits_for for role in node.roles)), "")


def metrics_of(node: Node) -> str:
    return node.telemetry.text(
        {
            "quorate_ready": int(not list_problems(node)),
            "quorate_peers": len(node.peers() - {node.node_id}),
            "quorate_saves_total": node.disk.saves,
            "quorate_save_seconds_total": node.disk.saves_s,
            "quorate_refusals_total": node.fault_log.refused,
            "quorate_faults_total": node.fault_log.faults,
            "process_cpu_seconds_total": time.process_time(),
        }
    )


def _find_node_awaited(node: Node) -> str:
    if node.disk.lack:
        return f"disk space: {node.disk.lack}"
    if problem := node.transactions.clock_trouble:
        return f"the ledger: {problem}"
    reached = filter(None, map(node.members.get, node.peers() | {node.node_id}))
    if not any(one.role in ("sequencer", "validator") for one in reached):
        return LEDGER_CONNECTION
    if node.members.get(node.node_id) is None:
        return "the ledger's list of members"
    return ""


async def confirm_clock(node: Node) -> None:
    """Confirm a large jump of this machine's clock, so that its ledger replica accepts the new time and continues."""
    from quorate.node.roles.validator.role import Validator  # a slow import that other nodes avoid

    replica = node.role(Sequencer) or node.role(Validator)
    if replica is None:
        fix = "run this command on the machine of the sequencer or of a validator"
        raise PolicyRefused("this node does not store the ledger", field="node", fix=fix)
    guard = replica.clock_guard
    if guard.leap_ms:
        await in_turn(node.put, guard.confirm)
    elif guard.trouble:  # the last block is dated in the future, which confirming cannot fix
        raise build_unavailable_error(guard.trouble)


def ledger_of(node: Node) -> LedgerView:
    halted = node.transactions.clock_trouble
    if not node.validator_history.has_validators:
        return LedgerView(
            "sequencer", 0, (), 0, "One sequencer orders this ledger, and everybody trusts it.", halted, 0
        )
    newest, reached = node.validator_history.newest, node.peers() | {node.node_id}
    admitted = {one.account: one for one in node.members.all() if one.role == "validator"}
    powers = {key: (one.operator, 0) for key, one in admitted.items() if not one.removed_ms}
    powers |= {seat.account: (seat.operator, seat.power) for seat in newest.seats}
    validators = tuple(
        ValidatorView(key.hex(), admitted[key].name if key in admitted else "", *seat, key in reached)
        for key, seat in powers.items()
    )
    height = max(role.condition().height for role in node.roles)
    try:
        node.quorum_reads.require_quorum()
    except LedgerHalted as halt:
        halted = halted or str(halt)
    return LedgerView("validators", newest.era, validators, faults_tolerated(newest), tolerance(newest), halted, height)
