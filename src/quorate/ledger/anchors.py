"""Anchors: the size and Merkle root of an account's append-only log, recorded on the ledger.

The ledger keeps the last anchor of each log, and accepts a new one only if it extends that one.
"""

from __future__ import annotations

from quorate.crypto.merkle import SHA256, has_grown
from quorate.ledger.rate_limits import ANCHORS, FREE_ANCHORS, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import AnchorRecord, State, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.history.anchor import LOGS_MAX, Anchor, Anchored
from quorate.model.units import Digest, Millis, NodeId


def get_last_anchor(state: State, account: NodeId, log: Digest) -> AnchorRecord | None:
    """Return the account's last anchor for the log with the id `log`, or None."""
    owner = state.accounts.get(account)
    return next((record for record in owner.anchors if record.anchored.log == log), None) if owner else None


def anchor_log(state: State, call: Incoming[Anchor]) -> Done:
    """Record an anchor of the signer's log. Raise Refusal unless it extends the previous anchor.

    A repeat changes nothing, so an anchor keeps its first timestamp. `FREE_ANCHORS` is the quota without credits.
    """
    value = call.value
    last = get_last_anchor(state, call.signer, call.value.log)
    others = tuple(record for record in state.accounts[call.signer].anchors if record is not last)
    old = (last.anchored.size, last.anchored.root) if last else (0, SHA256.empty)
    refuse_if(value.size == 0, Status.MALFORMED, "size")
    if old == (value.size, value.root):
        return Done(state)
    refuse_if(len(others) >= LOGS_MAX, Status.TOO_MANY_LOGS, str(LOGS_MAX))
    # The consistency proof keeps the owner from rewriting entries that it has already anchored.
    grown = has_grown(SHA256, old=old, new=(value.size, value.root), proof=value.growth)
    refuse_if(not grown, Status.LOG_FORKED, f"its last anchor has {old[0]} entries")
    event = Anchored(
        network=state.network,
        account=call.signer,
        log=value.log,
        size=value.size,
        root=value.root,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    state = with_account(state, call.signer, anchors=(*others, AnchorRecord(event, state.events)))
    quota = ANCHORS if state.accounts[call.signer].balance_micro else FREE_ANCHORS
    return Done(consume_quota(state, quota, call.signer), (event,))
