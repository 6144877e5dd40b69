"""Checks the claim of a job with proof `stark`, with the verifier that the genesis names (docs/adr/0133).

Usually the ledger sees no proof: the acknowledgement of the requester's node pays. A member that gets none forces its
round and has its claim checked. The requester's side has a claim checked that does not hold, and gets the bond.

A check costs far more than any other transaction. So it comes after all cheap refusals, it has fixed fuel, each claim
is checked once, and only so many claims of one provider are checked in an hour.
"""

from __future__ import annotations

import msgspec

from quorate.ledger.ballots import gathered, short
from quorate.ledger.rate_limits import ACCUSATIONS, OWN_PROOFS, used
from quorate.ledger.reputation import with_reputation
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.slashing import noted_bonds, slash_stake
from quorate.ledger.state import Escrow, State, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.ledger_events import Slashed
from quorate.model.settlement import ReputationEvent
from quorate.model.transaction import CheckProof
from quorate.model.units import Digest, Millis
from quorate.verify.claims import commit_digest, needs_check


def check_proof(state: State, call: Incoming[CheckProof]) -> Done:
    """Notes that a claim holds, or takes the bond of its member. An accusation may come after the settlement."""
    from quorate.verify.proved_claims import are_files_of, checked  # most ledgers never need the verifier
    from quorate.verify.stark.network_system import system_named

    value, opening = call.value, call.value.opening
    escrow = state.escrows.get(value.agreement)
    if escrow is None:
        raise Refusal(Status.UNKNOWN_AGREEMENT)
    terms, member, is_own = escrow.terms, opening.member, call.signer == opening.member
    refuse_if(
        not is_own and call.signer not in (escrow.agreement.node, escrow.agreement.requester), Status.NOT_AUTHORISED
    )
    refuse_if(value.commit.noun != "commit", Status.MALFORMED, value.commit.noun)
    refuse_if(not needs_check(opening.body, escrow.agreement), Status.NOTHING_TO_CHECK)
    commitment = commit_digest(opening.network, opening.assignment, member, opening.body, opening.nonce)
    refuse_if(commitment in terms.proved or member in terms.refuted, Status.ALREADY_CHECKED, short(member))
    if is_own:
        _require_at_stake(escrow, commitment)
    gathered(terms, (value.commit,), (opening,), call.verify)
    refuse_if(not are_files_of(value.files, escrow.agreement.job, opening.body), Status.FILES_MISMATCH)
    state = used(state, OWN_PROOFS if is_own else ACCUSATIONS, member)
    if isinstance(checked(system_named(state.genesis.verifier), value.files, member, opening.body), str):
        return _refuted(state, escrow, call)
    terms = msgspec.structs.replace(terms, proved=(*terms.proved, commitment))
    return Done(with_escrow(state, msgspec.structs.replace(escrow, terms=terms)))


def _require_at_stake(escrow: Escrow, commitment: Digest) -> None:
    """A member has only the claim checked that it has posted in a forced round, together with its assignment."""
    pending = escrow.pending
    if pending is None or not pending.forced:
        raise Refusal(Status.NO_WINDOW)
    staked = (seat.commitment for ballot in pending.ballots.rounds for seat in ballot.seats if seat.at_stake)
    refuse_if(commitment not in staked, Status.NOT_COMMITTED)


def _refuted(state: State, escrow: Escrow, call: Incoming[CheckProof]) -> Done:
    member = call.value.opening.member
    terms = msgspec.structs.replace(escrow.terms, refuted=(*escrow.terms.refuted, member))
    escrow = msgspec.structs.replace(escrow, terms=terms)
    if member in escrow.slashed:  # a party loses at most one bond for each agreement
        return Done(with_escrow(state, escrow))
    state, lost = slash_stake(state, escrow, member)
    state = with_escrow(state, msgspec.structs.replace(escrow, slashed=(*escrow.slashed, member)))
    reputation = (ReputationEvent(member, "refuted"),)
    event = Slashed(
        network=state.network,
        agreement=terms.agreement_id,
        offender=member,
        payments=lost,
        reputation=reputation,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    return Done(noted_bonds(with_reputation(state, reputation), escrow, lost, "false proof"), (event,))
