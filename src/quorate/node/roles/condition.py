"""What a node says about itself, whatever its roles are."""

from __future__ import annotations

from quorate.crypto.checkpoints import faults_tolerated, tolerance
from quorate.errors import LedgerHalted
from quorate.model.views import NO_STAKE, LedgerView, NodeView, ValidatorView
from quorate.node.roles.provider.role import Provider
from quorate.node.roles.requester.role import Requester
from quorate.node.roles.validator.role import Validator
from quorate.node.shell import Shell


def condition_of(node: Shell) -> NodeView:
    own = node.members.get(node.node_id)
    provider = next((role for role in node.roles if isinstance(role, Provider)), None)
    requester = next((role for role in node.roles if isinstance(role, Requester)), None)
    founders = (one for one in node.members.all() if one.joined_ms == node.genesis.created_ms)
    return NodeView(
        network=node.network.hex(),
        node=node.node_id.hex(),
        name=own.name if own else "",
        operator=own.operator if own else "",
        roles=tuple(role.name for role in node.roles),
        removed=node.members.is_removed,
        service=node.service.state,
        waits_for=_awaited(node, provider, requester),
        peers=len(node.peers() - {node.node_id}),
        jobs_open=len(provider.leases.live if provider else ()) + len(requester.jobs.live if requester else ()),
        capabilities=provider.promise.offer.capabilities if provider and provider.promise.status == "ok" else (),
        offers=requester.trade.standing_offers() if requester else 0,
        offers_missing=len(list(requester.trade.unknown())) if requester else 0,
        removed_founders=tuple(one.name for one in founders if one.removed_ms),
        copies=(node.ports.copies.backlog() or "up to date") if node.ports.copies else "",
    )


def _awaited(node: Shell, provider: Provider | None, requester: Requester | None) -> str:
    if node.disk.lack:
        return f"room: {node.disk.lack}"
    reached = filter(None, map(node.members.get, node.peers() | {node.node_id}))
    if not any(one.role in ("sequencer", "validator") for one in reached):
        return "a connection to the ledger"
    if node.members.get(node.node_id) is None:
        return "the ledger's list of members"
    if (validator := _validator(node)) and (lack := _awaited_by(validator)):
        return lack
    if requester and not requester.trade.has_heard:
        return "the ledger's list of offers"
    if provider and node.service.takes_work and (status := provider.promise.status) != "ok":
        refused = f" (refused: {status})" if status else ""
        return NO_STAKE if status == "stake_too_low" else f"the ledger to take its offer{refused}"
    return ""


def _validator(node: Shell) -> Validator | None:
    return next((role for role in node.roles if isinstance(role, Validator)), None)


def _awaited_by(validator: Validator) -> str:
    own, council = validator.node.node_id, validator.state.council
    if own in council.banned:
        return "its removal: it has voted twice, and has lost its seat and its stake"
    if not validator.has_caught_up:
        return "the newest blocks" if validator.application.height else "a snapshot or the first block"
    if own not in validator.node.lineage.newest.accounts:
        return "a seat" + (f" (refused: {validator.refusal})" if validator.refusal else "")
    return ""


def ledger_of(node: Shell) -> LedgerView:
    if not node.genesis.validators:
        return LedgerView("sequencer", 0, (), 0, "One sequencer orders this ledger, and everybody trusts it.", "", 0)
    newest, reached, own = node.lineage.newest, node.peers() | {node.node_id}, _validator(node)
    admitted = {one.account: one for one in node.members.all() if one.role == Validator.name}
    seats = {key: (one.operator, 0) for key, one in admitted.items() if not one.removed_ms}
    seats |= {seat.account: (seat.operator, seat.power) for seat in newest.seats}
    validators = tuple(
        ValidatorView(key.hex(), admitted[key].name if key in admitted else "", *seat, key in reached)
        for key, seat in seats.items()
    )
    halted, height = "", own.application.height if own else 0
    try:
        node.voices.require_quorum()
    except LedgerHalted as halt:
        halted = str(halt)
    return LedgerView("validators", newest.era, validators, faults_tolerated(newest), tolerance(newest), halted, height)
