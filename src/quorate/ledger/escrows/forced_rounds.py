"""Lets a member *force* a round, that is, finish it on the ledger, if the requester's side stalls or cheats (R7).

    ForceRound ──▶ commit window ──▶ reveal window ──▶ CloseForced
                   ForceCommit       ForceReveal

A member posts its assignment and commitment (the hash of its claim), and the RoundClose if it has one. All other
members may commit until the window ends. If a member or the requester's node posts a RoundClose in this window, it
fixes whose claims count. The commit window lasts `windows.commit_ms`. Without a RoundClose, it also lasts until the
round's wait, transfer and run have timed out, so that one member cannot end a job that others still run. Openings are
accepted only after all commitments, so nobody can copy a vote. A member that posted its commitment itself loses its
bond if it does not open before the end of the reveal window.

If the ledger cannot pay for a result after the windows, the agreement stays open (`escrow_close.may_continue`), and
members of other rounds may force theirs.

A posted result replaces a DeliveryAck. A result above 256 KiB comes in parts (`ledger.escrows.result_parts`). Either
form needs a deposit (`ledger.escrows.deposits`). Each rule returns the new state and events, or raises Refusal.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.ledger.ballots import (
    NOTHING,
    Ballot,
    Ballots,
    Seat,
    attach_opening,
    gather_ballots,
    merge_ballots,
    shorten_id,
)
from quorate.ledger.escrows.deposits import count_kib, hold_deposit, hold_early_force_deposit, hold_part_deposit
from quorate.ledger.escrows.escrow_close import may_continue, require_open_escrow
from quorate.ledger.escrows.result_parts import add_result_part, find_undelivered_results
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Escrow, OpenWindows, State, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.transaction import ForceCommit, ForceReveal, ForceRound, PostResultPart
from quorate.model.units import ROUNDS_MAX, Digest, Millis, NodeId

UNSTAKED_MAX = ROUNDS_MAX
"""How often one signer may add evidence in a window without staking a bond: enough for each round's RoundClose."""


def _require_forcible(state: State, agreement: Digest) -> Escrow:
    """Return the open escrow, unless it is that of a check. Its members could otherwise be paid for a result that is
    not final. They report their use instead (`use_reports`)."""
    escrow = require_open_escrow(state, agreement)
    refuse_if(bool(escrow.terms.check), Status.NOT_AUTHORISED, "a check cannot be forced")
    return escrow


def force_round(state: State, call: Incoming[ForceRound]) -> Done:
    """Move a round onto the ledger, so that a provider can be paid although the requester stalls or cheats.

    This opens the commit and reveal windows, and puts the provider's bond at stake. Earlier evidence is kept.
    """
    escrow = _require_forcible(state, call.value.agreement)
    before = escrow.pending
    refuse_if(before is not None and before.forced and not may_continue(escrow, call.block), Status.WINDOW_OPEN)
    base = before.ballots if before else NOTHING
    own = gather_ballots(escrow.terms, call.value.evidence, openings=(), verify=call.verify)
    ballots = _stake_bond(merge_ballots(escrow.terms, base, own), call.value, call.signer)
    commit_by = _compute_commit_deadline(state, escrow, ballots, call)
    reveal_by = commit_by + state.genesis.windows.reveal_ms
    pending = OpenWindows(
        cause=before.cause if before else "force",
        forced=True,
        commit_by_ms=commit_by,
        reveal_by_ms=reveal_by,
        ballots=ballots,
    )
    event = WindowsOpened(
        network=state.network,
        agreement=escrow.terms.agreement_id,
        cause="force",
        round=call.value.round,
        commit_by_ms=Millis(commit_by),
        reveal_by_ms=Millis(reveal_by),
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    state = with_escrow(state, msgspec.structs.replace(escrow, pending=pending))
    return Done(hold_early_force_deposit(state, escrow, call.signer), (event,))


def _compute_commit_deadline(state: State, escrow: Escrow, ballots: Ballots, call: Incoming[ForceRound]) -> int:
    """Return the end of the commit window. It includes the round's timeouts if others may still be running."""
    soonest = call.block.time_ms + state.genesis.windows.commit_ms
    ballot = ballots.round(call.value.round)
    is_over = escrow.pending is not None and escrow.pending.cause != "force"
    if is_over or (ballot and ballot.close):
        return soonest
    clocks = escrow.agreement.timeouts
    return max(soonest, escrow.opened.time_ms + call.value.round * clocks.until_commit_ms)


def _stake_bond(ballots: Ballots, posted: ForceRound | ForceCommit, member: NodeId) -> Ballots:
    """Return the job's evidence (`ballots`), marked so that provider `member` loses its bond unless it reveals the
    result that it committed to in `posted`.

    Raise Refusal if it has not posted its assignment and commitment, or if its bond is already at stake.
    """
    ballot = ballots.round(posted.round)
    seat = ballot.seat(member) if ballot else None
    assigned = ballot is not None and member in dict(ballot.assigned)
    if ballot is None or seat is None or not seat.signed or not assigned:
        raise Refusal(Status.NOT_COMMITTED)
    refuse_if(seat.at_stake, Status.ALREADY_COMMITTED)
    return _replace_seat(
        ballots, ballot, msgspec.structs.replace(seat, at_stake=True, sealed_opening=posted.sealed_opening)
    )


def _replace_seat(ballots: Ballots, ballot: Ballot, changed_seat: Seat) -> Ballots:
    """Return `ballots` with one member's commitment record in the round `ballot` replaced by `changed_seat`."""
    seats = tuple(changed_seat if seat.member == changed_seat.member else seat for seat in ballot.seats)
    changed = msgspec.structs.replace(ballot, seats=seats)
    rounds = tuple(changed if item.number == ballot.number else item for item in ballots.rounds)
    return msgspec.structs.replace(ballots, rounds=rounds)


def force_commit(state: State, call: Incoming[ForceCommit]) -> Done:
    """Accept a member's commitment in an open window, or the RoundClose that fixes whose results count."""
    escrow = _require_forcible(state, call.value.agreement)
    pending = escrow.pending
    if pending is None:
        raise Refusal(Status.NO_WINDOW)
    refuse_if(call.block.time_ms > pending.commit_by_ms, Status.TOO_LATE)
    own = gather_ballots(escrow.terms, call.value.evidence, openings=(), verify=call.verify)
    ballots = merge_ballots(escrow.terms, pending.ballots, own)
    # The caller's node may also run its own contract call. If it posts its own commitment, it counts as a member.
    commits = any(seat.signed and seat.member == call.signer for ballot in own.rounds for seat in ballot.seats)
    as_member = commits or call.signer != escrow.agreement.node
    if as_member:
        staked = _stake_bond(ballots, call.value, call.signer)
        # During a Cancel, a commitment earns the attempt fee. No bond is at stake, because there is no reveal window.
        ballots = staked if pending.forced else ballots
    if not (as_member and pending.forced):
        # Evidence that stakes no bond is free to post, so each signer may post it only a few times.
        is_used_up = pending.unstaked.count(call.signer) >= UNSTAKED_MAX
        refuse_if(is_used_up, Status.ALREADY_COMMITTED, f"{UNSTAKED_MAX} times in one window")
        pending = msgspec.structs.replace(pending, unstaked=(*pending.unstaked, call.signer))
    pending = msgspec.structs.replace(pending, ballots=ballots)
    return Done(with_escrow(state, msgspec.structs.replace(escrow, pending=pending)))


def force_reveal(state: State, call: Incoming[ForceReveal]) -> Done:
    """Accept a member's opening in a forced round, with the result's bytes if they are small enough."""
    value = call.value
    escrow = require_open_escrow(state, call.value.agreement)
    refuse_if(call.signer != value.opening.member, Status.NOT_AUTHORISED)
    pending = escrow.pending
    if pending is None or not pending.forced:
        raise Refusal(Status.NO_WINDOW)
    # No reveal is accepted while commitments are still possible, or a late member could copy the vote.
    refuse_if(call.block.time_ms <= pending.commit_by_ms, Status.TOO_EARLY)
    refuse_if(call.block.time_ms > pending.reveal_by_ms, Status.TOO_LATE)
    opening = value.opening
    placed = (value.network, value.agreement, value.round) == (opening.network, opening.agreement, opening.round)
    refuse_if(not placed, Status.WRONG_AGREEMENT)
    ballot = pending.ballots.round(value.round)
    seat = ballot.seat(call.signer) if ballot else None
    if ballot is None or seat is None:
        raise Refusal(Status.OPENING_UNLISTED, shorten_id(call.signer))
    seat = attach_opening(seat, opening, escrow.agreement)
    posted = blob_digest(value.result) == value.opening.body.result_digest
    refuse_if(bool(value.result) and not posted, Status.RESULT_MISMATCH)
    seat = msgspec.structs.replace(seat, signed=True, delivered=seat.delivered or posted)
    ballots = _replace_seat(pending.ballots, ballot, seat)
    fresh = (value.result,) if escrow.call and posted and value.result not in pending.outputs else ()
    pending = msgspec.structs.replace(pending, ballots=ballots, outputs=(*pending.outputs, *fresh))
    state = with_escrow(state, msgspec.structs.replace(escrow, pending=pending))
    return Done(hold_deposit(state, value.agreement, call.signer, count_kib(len(value.result))))


def post_result_part(state: State, call: Incoming[PostResultPart]) -> Done:
    """Accept a part of a large, agreed result that the requester has not acknowledged. With the last part, the result
    counts as delivered and can be paid for."""
    escrow = require_open_escrow(state, call.value.agreement)
    pending = escrow.pending
    opening = find_undelivered_results(escrow).get(call.signer)
    if pending is None or opening is None:
        is_open = pending is not None and call.block.time_ms <= pending.reveal_by_ms
        raise Refusal(
            Status.TOO_EARLY if is_open else Status.NO_WINDOW, "the ledger waits for no result of this member"
        )
    state = add_result_part(state, call.value, opening)
    state = hold_part_deposit(state, call.value, call.signer)
    if call.value.left_bytes:
        return Done(state)
    escrow = state.escrows[call.value.agreement]
    ballot = pending.ballots.round(opening.round)
    assert ballot is not None
    seat = ballot.seat(call.signer)
    assert seat is not None
    ballots = _replace_seat(pending.ballots, ballot, msgspec.structs.replace(seat, delivered=True))
    pending = msgspec.structs.replace(pending, ballots=ballots)
    return Done(with_escrow(state, msgspec.structs.replace(escrow, pending=pending)))
