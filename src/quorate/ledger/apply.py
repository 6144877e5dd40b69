"""Applies a transaction to the ledger, a pure state machine without clock, randomness or disk.

A transaction is applied completely or not at all: its rule returns a new state, or refuses with a status. If the same
signer repeats a transaction, it gets the first response and nothing changes, unless that status was in `NOT_YET`.
Refusals cost no fee, so the ledger records only a few per account and hour (`rate_limits.REFUSALS`), and none for an
unregistered signer. A transaction whose refusal was not recorded is evaluated again if it is repeated.

`verify` checks quoted signatures. It is a parameter, because a replay can trust signatures that were verified before.

Rules decode values with the protocol version in force. So a newer release still refuses what an earlier one refused,
and can replay its blocks. Until an upgrade succeeds, no block contains a transaction that the earlier one cannot read.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger.anonymity.shielded_payouts import shield_payouts
from quorate.ledger.ballots import Verify
from quorate.ledger.escrows import cohort_draw, escrow, escrow_close
from quorate.ledger.expiry import advance_state
from quorate.ledger.hosting import services
from quorate.ledger.membership import validator_changes
from quorate.ledger.penalties import uptime_penalties
from quorate.ledger.rate_limits import (
    FALSE_NOTES,
    REFUSALS,
    UNRUN_JOBS,
    consume_quota,
    is_quota_exhausted,
    release_quota,
)
from quorate.ledger.rewards import distribute_rewards
from quorate.ledger.rule import AuthenticatedTx, BlockContext, Done, Incoming
from quorate.ledger.state import RETAIN_MS, Answered, State, Told, replace, with_escrow
from quorate.ledger.status_codes import NOT_YET, Refusal, Status
from quorate.ledger.transactions import TRANSACTIONS
from quorate.model.agreement import EscrowOpened
from quorate.model.networks.upgrade import Upgrade
from quorate.model.serialization.codec import Value, encode, reading_as, type_tag
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.settlement import Settlement


class Applied(NamedTuple):
    """The result of applying one transaction.

    `fresh` is true if the transaction belongs to this block and its events are new. Otherwise the state is unchanged,
    and the events are already in the log: those of the first response, or those that a refusal quotes. `events` are the
    encoded events, `place` is the log index of the first one, and `said` has the new events as values.
    """

    state: State
    status: Status
    events: tuple[bytes, ...]
    place: int
    detail: str
    fresh: bool
    said: tuple[Value, ...] = ()


class Begun(NamedTuple):
    """The result of the start of a block, which runs the draws that waited for its random value (entropy). `late` pairs
    each event with the transactions of the previous block that it responds to."""

    applied: Applied
    late: tuple[cohort_draw.Late, ...]


def begin_block(state: State, block: BlockContext) -> Begun | None:
    """Run the provider draws and validator penalties that are due at the start of `block`. Return None if none is."""
    if not state.awaits_block and not block.offenders:
        return None
    now = distribute_rewards(advance_state(state, height=block.height, time_ms=block.time_ms))
    after, late = cohort_draw.draw_pending(now, block)
    after, slashed = validator_changes.slash_offenders(after, block)
    late += tuple(cohort_draw.Late(event, ()) for event in slashed)
    event_values = tuple(item.event for item in late)
    place = now.events
    events = tuple(encode(event) for event in event_values)
    for number, (event, askers) in enumerate(late):
        answer = Answered(
            status=Status.OK, events=(events[number],), place=place + number, until_ms=now.time_ms + RETAIN_MS
        )
        for key in askers:
            after = _store_response(after, key, answer, (event,))
    chained = digest("ledger draw", now.digest, _encode_height_and_time(now), *events)
    after = replace(
        services.record_event_positions(after, event_values, place), digest=chained, events=place + len(events)
    )
    return Begun(
        Applied(state=after, status=Status.OK, events=events, place=place, detail="", fresh=True, said=event_values),
        late,
    )


def apply(state: State, tx: AuthenticatedTx, block: BlockContext, verify: Verify) -> Applied:
    """Apply one transaction to the ledger in `block`, and return the new state with the status and the events.

    A refusal is returned as a status. Raise InvalidField if the block is older than the state.

    `verify` checks the signatures of statements that the transaction quotes.
    """
    now = distribute_rewards(advance_state(state, height=block.height, time_ms=block.time_ms))
    key = tx.signer + tx.id
    # A repeated transaction gets its first response, so that a retry cannot move money twice.
    known = now.answered.get(key)
    if known is not None:
        return Applied(state=state, status=known.status, events=known.events, place=known.place, detail="", fresh=False)
    try:
        with reading_as(now.protocol):
            done = _run_rule(now, tx, block, verify)
    except Refusal as refusal:
        # Refusals are free, so a quota limits how many are recorded. False proofs of notes have a lower one.
        is_unregistered = tx.signer not in state.accounts and tx.signer not in state.sequencers
        quota = FALSE_NOTES if refusal.status is Status.NOTE_FORGED else REFUSALS
        if (
            refusal.status in NOT_YET
            or is_unregistered
            or isinstance(tx.value, Upgrade)
            or is_quota_exhausted(now, quota, tx.signer)
        ):
            return _respond_without_recording(state, key, refusal)
        return _record_response(
            consume_quota(now, quota, tx.signer), tx, status=refusal.status, detail=refusal.detail, said=()
        )
    if done.state is now and not done.events:
        return Applied(state=state, status=Status.OK, events=(), place=0, detail="", fresh=False)
    return _record_response(done.state, tx, status=Status.OK, detail="", said=done.events)


def _run_rule(state: State, tx: AuthenticatedTx, block: BlockContext, verify: Verify) -> Done:
    """Check a transaction's protocol version, network and signer, then run the rule for its type. Raises Refusal."""
    value = tx.value
    if (needed := protocol_of(value)) > state.protocol:
        raise Refusal(Status.NOT_IN_FORCE, f"protocol {needed}")
    if tx.network != state.network:
        raise Refusal(Status.WRONG_NETWORK)
    row = TRANSACTIONS[type_tag(value)]
    exempt = row.is_open_to_strangers or (row.is_open_to_sequencers and tx.signer in state.sequencers)
    if tx.signer not in state.accounts and not exempt:
        raise Refusal(Status.SIGNER_UNREGISTERED)
    if row.is_closed_to_removed and state.accounts[tx.signer].removed:
        raise Refusal(Status.REMOVED)
    done = row.rule(state, Incoming(value=value, id=tx.id, signer=tx.signer, block=block, verify=verify))
    if done.state is state:
        return done
    return shield_payouts(uptime_penalties.update_uptime(done, value, tx.signer), value)


def _respond_without_recording(state: State, key: bytes, refusal: Refusal) -> Applied:
    """Return the response to a refused transaction, leaving the state unchanged.

    If this same transaction opened or settled the escrow (as its `Told` record shows), it gets its first response
    again. Otherwise the refusal may quote the event that did. `key` is the signer's id plus the transaction's id.
    """
    event: Value | None = None
    record: Told | None = None
    if isinstance(refusal, escrow_close.AlreadySettled):
        event = refusal.escrow.settlement
        record = refusal.escrow.told_settled
    elif isinstance(refusal, escrow.AlreadyOpen):
        event = refusal.escrow.opened
        record = refusal.escrow.told_opened
    if event is None or record is None:
        return Applied(state=state, status=refusal.status, events=(), place=0, detail=refusal.detail, fresh=False)
    status = Status.OK if record.key == key else refusal.status
    return Applied(
        state=state,
        status=status,
        events=(encode(event), *_get_refutation_event(state, record, refusal)),
        place=record.place,
        detail="",
        fresh=False,
    )


def _get_refutation_event(state: State, record: Told, refusal: Refusal) -> tuple[bytes, ...]:
    """Return the encoded event that a jury overturned a result, if it directly follows the settlement of the jury's job
    in the log. `record` has the log index of that settlement, which a repeated response quotes with the event."""
    dispute = refusal.escrow.dispute if isinstance(refusal, escrow_close.AlreadySettled) else None
    case = state.cases.get(dispute.job) if dispute else None
    return (case.refuted.event,) if case and case.refuted and case.refuted.place == record.place + 1 else ()


def _record_response(
    state: State, tx: AuthenticatedTx, status: Status, detail: str, said: tuple[Value, ...]
) -> Applied:
    """Store the response to `tx` for retries, add it to the ledger's running digest, and return it with the new state.

    `said` has the events that `tx` caused, and `detail` explains a refusal. The digest covers only unsigned bodies, so
    that a replay needs no signatures (R10).
    """
    events = tuple(encode(event) for event in said)
    place = state.events
    chained = digest(
        "ledger step", state.digest, _encode_height_and_time(state), tx.signer, tx.id, status.encode(), *events
    )
    answer = Answered(status=status, events=events, place=place, until_ms=state.time_ms + RETAIN_MS)
    state = _store_response(state, tx.signer + tx.id, answer, said)
    state = replace(services.record_event_positions(state, said, place), digest=chained, events=place + len(events))
    return Applied(state=state, status=status, events=events, place=place, detail=detail, fresh=True, said=said)


def _encode_height_and_time(state: State) -> bytes:
    """Return the height and time of the state as 16 bytes, for the running digest."""
    return state.height.to_bytes(8, "big") + state.time_ms.to_bytes(8, "big")


def _store_response(state: State, key: bytes, answer: Answered, emitted: tuple[Value, ...]) -> State:
    """Return the state with the response `answer` stored, so that a retried transaction gets it again.

    `key` is the signer's id followed by the transaction's id. If the events in `emitted` open or settle a job's escrow,
    the response is kept with that escrow.
    """
    match emitted:
        case (EscrowOpened() as opened,):
            held = state.escrows[opened.agreement]
            return with_escrow(state, msgspec.structs.replace(held, told_opened=Told(answer.place, key)))
        case (Settlement() as settled, *_):
            held = state.escrows[settled.agreement]
            if settled.reputation:
                state = release_quota(state, UNRUN_JOBS, held.agreement.requester)
            return with_escrow(state, msgspec.structs.replace(held, told_settled=Told(answer.place, key)))
    return replace(state, answered=state.answered.put(key, answer))
