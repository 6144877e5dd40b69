"""Accepts the large results of forced rounds in parts, and decides how long to wait for them (docs/adr/evidence.md).

In a forced round, a member has the ledger hold the vote, and posts its result there to get paid. The digest of a result
can be checked only when it is whole, so the state holds the parts until then. A member posts one result at a time,
which bounds that memory. Meanwhile its other agreements stay open, for an hour at most.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.ledger.payouts import judge_ballots
from quorate.ledger.rate_limits import RESULT_PARTS, check_quota, consume_quota
from quorate.ledger.state import Escrow, OpenWindows, State, Upload, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.claim import Opening
from quorate.model.job import ARRAY_OUTPUT_BYTES_MAX
from quorate.model.transaction import POSTED_RESULT_BYTES_MAX, RESULT_PART_BYTES, PostResultPart
from quorate.model.units import HOUR_MS, NodeId


def is_large(opening: Opening | None) -> bool:
    """Return whether `opening` is not None and describes a result that is too large for one transaction."""
    return opening is not None and opening.body.result_bytes > POSTED_RESULT_BYTES_MAX


def find_undelivered_results(escrow: Escrow) -> dict[NodeId, Opening]:
    """Return, by provider, the openings of an agreed result that is unpaid only because it is large and undelivered."""
    # `uses` is unset under protocol 9, whose nodes do not fetch the result
    if escrow.pending is None or escrow.call or not escrow.uses:
        return {}
    ruling = judge_ballots(escrow.terms, escrow.pending.ballots)
    agreed = ruling.verdict.rounds[-1].agreed if ruling.verdict.accepted and not ruling.paid else ()
    seats = (seat for ballot in escrow.pending.ballots.rounds for seat in ballot.seats if not seat.delivered)
    return {
        candidate.member: candidate.opening
        for candidate in seats
        if candidate.opening and candidate.member in agreed and is_large(candidate.opening)
    }


def is_awaited(state: State, escrow: Escrow, now_ms: int) -> bool:
    """Return whether the escrow must stay open because a member that owes a large result has recently posted a part.

    `now_ms` is in Unix milliseconds.
    """
    if escrow.pending is None or now_ms > escrow.pending.reveal_by_ms + HOUR_MS:
        return False
    uploads = (state.accounts[key].upload for key in find_undelivered_results(escrow))
    since_ms = now_ms - state.genesis.windows.reveal_ms
    return any(upload is not msgspec.UNSET and upload.time_ms >= since_ms for upload in uploads)


def is_uploaded(state: State, windows: OpenWindows) -> bool:
    """Return whether a provider has posted all parts of a large result during these windows."""
    seats = (seat for ballot in windows.ballots.rounds for seat in ballot.seats)
    return state.rules.takes_large_results and any(seat.delivered and is_large(seat.opening) for seat in seats)


def get_uploaded_parts(state: State, member: NodeId, agreement: bytes) -> tuple[bytes, ...]:
    """Return the parts of a large job result that provider `member` has posted to the ledger so far for `agreement`."""
    upload = state.accounts[member].upload if member in state.accounts else msgspec.UNSET
    return upload.parts if upload is not msgspec.UNSET and upload.agreement == agreement else ()


def split_result_and_log(parts: Iterable[bytes], result_bytes: int) -> tuple[bytes, bytes]:
    """Join the posted parts, and return the result (the first `result_bytes` bytes) and the log (the rest)."""
    whole = b"".join(parts)
    return whole[:result_bytes], whole[result_bytes:]


def add_result_part(state: State, part: PostResultPart, opening: Opening) -> State:
    """Store the next part of a large job result that a provider posts to the ledger. `opening` is its claim, with the
    sizes and digests.

    Raise Refusal if the part is out of order, or if the completed bytes differ from those that the member claimed.
    """
    body = opening.body
    member = opening.member
    is_as_claimed = (part.result_bytes, part.log_bytes) == (body.result_bytes, body.log_bytes)
    refuse_if(not is_as_claimed, Status.RESULT_MISMATCH, "another size than it claimed")
    # The network's cap on output can be far higher, but large files are never part of the result that is claimed.
    cap = 2 * ARRAY_OUTPUT_BYTES_MAX  # with logs, padding and seals
    refuse_if(body.result_bytes + body.log_bytes > cap, Status.ABOVE_CAP, f"result_bytes {cap}")
    parts: tuple[bytes, ...] = ()
    if part.data or part.offset:
        parts = get_uploaded_parts(state, member, part.agreement)
        is_full = part.left_bytes == 0 or (part.left_bytes > 0 and len(part.data) == RESULT_PART_BYTES)
        refuse_if(not is_full or part.offset != sum(map(len, parts)), Status.RESULT_MISMATCH, "not the next part")
        parts += (part.data,)
    if state.rules.holds_deposits:  # if the quota ran out in mid-upload, the member would lose its deposit
        check_quota(state, RESULT_PARTS, member, uses=1 + -(-part.left_bytes // RESULT_PART_BYTES))
    state = consume_quota(state, RESULT_PARTS, member)
    if not part.left_bytes:
        digests = tuple(map(blob_digest, split_result_and_log(parts, body.result_bytes)))
        parts = ()
        refuse_if(digests != (body.result_digest, body.log_digest), Status.RESULT_MISMATCH, "not the claimed bytes")
    return with_account(state, member, upload=Upload(agreement=part.agreement, parts=parts, time_ms=state.time_ms))


def drop_result_parts(state: State, escrow: Escrow) -> State:
    """Return the state without the partly uploaded results of a job that is ending."""
    key = escrow.terms.agreement_id
    for member in escrow.terms.members if escrow.pending else ():
        if get_uploaded_parts(state, member, key):
            state = with_account(state, member, upload=Upload(agreement=key, parts=(), time_ms=state.time_ms))
    return state
