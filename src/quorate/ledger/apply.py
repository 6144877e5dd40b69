"""The ledger is a pure state machine: `apply(state, transaction, block, verify) -> Applied`. It has no clock, no
randomness and no disk.

A transaction is applied completely or not at all: its rule returns a new state, or refuses with a status. If the same
signer repeats a transaction, it gets the first answer and nothing changes, except after an answer in `status.NOT_YET`.
Refusals cost nothing, so the ledger remembers only a few of each account in an hour (`quotas.REFUSALS`), and none of a
stranger. Beyond that, it examines the same bytes again. `verify` checks quoted signatures. It is a parameter, because a
replay can trust signatures that were verified before.

Rules read by the protocol in force. So a release that understands more still refuses what an earlier one refused, and
replays its blocks. No block has a transaction that such a release could not read, until an upgrade has succeeded.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger import cohort_draw, escrow, escrow_close, services, uptime_penalties, validator_changes
from quorate.ledger.ballots import Verify
from quorate.ledger.expiry import advanced
from quorate.ledger.rate_limits import FALSE_NOTES, REFUSALS, UNRUN_JOBS, given_back, used, used_up
from quorate.ledger.rewards import shared
from quorate.ledger.rule import AuthenticatedTx, BlockContext, Done, Incoming
from quorate.ledger.state import RETAIN_MS, Answered, State, Told, replace, with_escrow
from quorate.ledger.status_codes import NOT_YET, Refusal, Status
from quorate.ledger.transactions import TRANSACTIONS
from quorate.model.agreement import EscrowOpened
from quorate.model.codec import Value, encode, reading_as, type_tag
from quorate.model.minimum_protocol import protocol_of
from quorate.model.settlement import Settlement
from quorate.model.upgrade import Upgrade


class Applied(NamedTuple):
    """`fresh`: the transaction belongs to this block, and its events are new. Otherwise the state is unchanged, and the
    events are already in the log: those of the first answer, or those that a refusal quotes. `events` are the bytes of
    the events, `place` is the index of the first one in the log, and `said` has the new ones as values."""

    state: State
    status: Status
    events: tuple[bytes, ...]
    place: int
    detail: str
    fresh: bool
    said: tuple[Value, ...] = ()


class Begun(NamedTuple):
    """What happens at the start of a block: the draws that waited for its entropy. `late` has the events with the
    transactions of the last block that they answer."""

    applied: Applied
    late: tuple[cohort_draw.Late, ...]


def begin(state: State, block: BlockContext) -> Begun | None:
    """The start of `block`, before its transactions. None if nothing waits for it."""
    if not state.awaits_block and not block.offenders:
        return None
    now = shared(advanced(state, block.height, block.time_ms))
    after, late = cohort_draw.draw_all(now, block)
    after, slashed = validator_changes.slash_offenders(after, block)
    late += tuple(cohort_draw.Late(event, ()) for event in slashed)
    said, place = tuple(item.event for item in late), now.events
    events = tuple(encode(event) for event in said)
    for number, (event, askers) in enumerate(late):
        answer = Answered(Status.OK, (events[number],), place + number, now.time_ms + RETAIN_MS)
        for key in askers:
            after = _remembered(after, key, answer, (event,))
    chained = digest("ledger draw", now.digest, _when(now), *events)
    after = replace(services.placed(after, said, place), digest=chained, events=place + len(events))
    return Begun(Applied(after, Status.OK, events, place, "", fresh=True, said=said), late)


def apply(state: State, tx: AuthenticatedTx, block: BlockContext, verify: Verify) -> Applied:
    """The state after `tx` in `block`, with the status and the events. Raises InvalidField if the block is earlier than
    the state."""
    now = shared(advanced(state, block.height, block.time_ms))
    key = tx.signer + tx.id
    known = now.answered.get(key)
    if known is not None:
        return Applied(state, known.status, known.events, known.place, "", fresh=False)
    try:
        with reading_as(now.protocol):
            done = _ruled(now, tx, block, verify)
    except Refusal as refusal:
        stranger = tx.signer not in state.accounts and tx.signer not in state.sequencers
        quota = FALSE_NOTES if refusal.status is Status.NOTE_FORGED else REFUSALS
        if refusal.status in NOT_YET or stranger or isinstance(tx.value, Upgrade) or used_up(now, quota, tx.signer):
            return _unrecorded(state, key, refusal)
        return _recorded(used(now, quota, tx.signer), tx, refusal.status, refusal.detail, ())
    if done.state is now and not done.events:
        return Applied(state, Status.OK, (), 0, "", fresh=False)
    return _recorded(done.state, tx, Status.OK, "", done.events)


def _ruled(state: State, tx: AuthenticatedTx, block: BlockContext, verify: Verify) -> Done:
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
    done = row.rule(state, Incoming(value, tx.id, tx.signer, block, verify))
    return done if done.state is state else uptime_penalties.reckoned(done, value, tx.signer)


def _unrecorded(state: State, key: bytes, refusal: Refusal) -> Applied:
    """The first answer again, if this same transaction opened or closed the escrow. Otherwise a refusal, which may
    quote the event that did."""
    event: Value | None = None
    told: Told | None = None
    if isinstance(refusal, escrow_close.AlreadySettled):
        event, told = refusal.escrow.settlement, refusal.escrow.told_settled
    elif isinstance(refusal, escrow.AlreadyOpen):
        event, told = refusal.escrow.opened, refusal.escrow.told_opened
    if event is None or told is None:
        return Applied(state, refusal.status, (), 0, refusal.detail, fresh=False)
    status = Status.OK if told.key == key else refusal.status
    return Applied(state, status, (encode(event), *_refuted_after(state, told, refusal)), told.place, "", fresh=False)


def _refuted_after(state: State, told: Told, refusal: Refusal) -> tuple[bytes, ...]:
    """The second event of a jury's settlement, if it has one."""
    dispute = refusal.escrow.dispute if isinstance(refusal, escrow_close.AlreadySettled) else None
    case = state.cases.get(dispute.job) if dispute else None
    return (case.refuted.event,) if case and case.refuted and case.refuted.place == told.place + 1 else ()


def _recorded(state: State, tx: AuthenticatedTx, status: Status, detail: str, said: tuple[Value, ...]) -> Applied:
    """Remembers the answer and adds it to the running digest. The digest covers only unsigned bodies, so that a replay
    needs no signatures (R10)."""
    events, place = tuple(encode(event) for event in said), state.events
    chained = digest("ledger step", state.digest, _when(state), tx.signer, tx.id, status.encode(), *events)
    answer = Answered(status, events, place, state.time_ms + RETAIN_MS)
    state = _remembered(state, tx.signer + tx.id, answer, said)
    state = replace(services.placed(state, said, place), digest=chained, events=place + len(events))
    return Applied(state, status, events, place, detail, fresh=True, said=said)


def _when(state: State) -> bytes:
    return state.height.to_bytes(8, "big") + state.time_ms.to_bytes(8, "big")


def _remembered(state: State, key: bytes, answer: Answered, said: tuple[Value, ...]) -> State:
    match said:
        case (EscrowOpened() as opened,):
            held = state.escrows[opened.agreement]
            return with_escrow(state, msgspec.structs.replace(held, told_opened=Told(answer.place, key)))
        case (Settlement() as settled, *_):
            held = state.escrows[settled.agreement]
            if settled.reputation:
                state = given_back(state, UNRUN_JOBS, held.agreement.requester)
            return with_escrow(state, msgspec.structs.replace(held, told_settled=Told(answer.place, key)))
    return replace(state, answered=state.answered.put(key, answer))
