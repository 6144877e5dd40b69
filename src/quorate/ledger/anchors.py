"""Anchors of logs. The ledger keeps the last one of each log, and takes only one that continues it."""

from __future__ import annotations

from quorate.crypto.merkle import SHA256, has_grown
from quorate.ledger.rate_limits import ANCHORS, FREE_ANCHORS, used
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import AnchorRecord, State, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.anchor import LOGS_MAX, Anchor, Anchored
from quorate.model.units import Digest, Millis, NodeId


def last_anchor(state: State, account: NodeId, log: Digest) -> AnchorRecord | None:
    found = state.accounts.get(account)
    return next((record for record in found.anchors if record.anchored.log == log), None) if found else None


def anchor(state: State, call: Incoming[Anchor]) -> Done:
    """The same size and root again change nothing, so an anchor keeps its first time."""
    value, last = call.value, last_anchor(state, call.signer, call.value.log)
    others = tuple(record for record in state.accounts[call.signer].anchors if record is not last)
    old = (last.anchored.size, last.anchored.root) if last else (0, SHA256.empty)
    refuse_if(value.size == 0, Status.MALFORMED, "size")
    if old == (value.size, value.root):
        return Done(state)
    refuse_if(len(others) >= LOGS_MAX, Status.TOO_MANY_LOGS, str(LOGS_MAX))
    grown = has_grown(SHA256, old, (value.size, value.root), value.growth)
    refuse_if(not grown, Status.LOG_FORKED, f"its last anchor has {old[0]} entries")
    when = call.block
    event = Anchored(state.network, call.signer, value.log, value.size, value.root, when.height, Millis(when.time_ms))
    state = with_account(state, call.signer, anchors=(*others, AnchorRecord(event, state.events)))
    quota = ANCHORS if state.accounts[call.signer].balance_micro else FREE_ANCHORS
    return Done(used(state, quota, call.signer), (event,))
