"""Checks a claim of a job with the proof method `stark`, using the verifier in the genesis (docs/adr/proofs.md).

Usually the ledger sees no proof: it pays on the acknowledgement of the requester's node. A member that gets none forces
its round and has its own claim checked. The requester's side can have a false claim checked, and then gets the bond.

A check costs far more than any other transaction. So it comes after all cheap refusals, it has fixed fuel, each claim
is checked once, and each provider has an hourly quota of checks. The party that made a check necessary pays for it
(`ledger.escrows.deposits`).
"""

from __future__ import annotations

import msgspec

from quorate.ledger.ballots import gather_ballots, shorten_id
from quorate.ledger.escrows.deposits import (
    FLAT_KIB,
    bill_false_report,
    charge_fee,
    count_kib,
    hold_deposit,
    require_funds,
)
from quorate.ledger.penalties.slashing import record_lost_bonds, slash_stake
from quorate.ledger.rate_limits import ACCUSATIONS, OWN_PROOFS, consume_quota
from quorate.ledger.reputation import update_scores
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Escrow, State, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.history.ledger_events import Slashed
from quorate.model.settlement import ReputationEvent
from quorate.model.transaction import CheckProof
from quorate.model.units import Digest, Millis
from quorate.verify.claims import commit_digest, needs_check


def check_proof(state: State, call: Incoming[CheckProof]) -> Done:
    """Verify a provider's proof of a job's result, and either record the result as proved or take its bond.

    An accusation by the requester's side may come after the settlement. Raises Refusal.
    """
    from quorate.verify.proved_claims import are_files_of, check_proved_claim  # most ledgers never need the verifier
    from quorate.verify.stark.network_system import load_network_system

    value = call.value
    opening = call.value.opening
    escrow = state.escrows.get(value.agreement)
    if escrow is None:
        raise Refusal(Status.UNKNOWN_AGREEMENT)
    terms = escrow.terms
    member = opening.member
    is_own = call.signer == opening.member
    refuse_if(
        not is_own and call.signer not in (escrow.agreement.node, escrow.agreement.requester), Status.NOT_AUTHORISED
    )
    refuse_if(value.commit.noun != "commit", Status.MALFORMED, value.commit.noun)
    refuse_if(not needs_check(opening.body, escrow.agreement), Status.NOTHING_TO_CHECK)
    commitment = commit_digest(
        network=opening.network,
        assignment_digest=opening.assignment,
        member=member,
        body=opening.body,
        nonce=opening.nonce,
    )
    refuse_if(commitment in terms.proved or member in terms.refuted, Status.ALREADY_CHECKED, shorten_id(member))
    if is_own:
        _require_at_stake(escrow, commitment)
    gather_ballots(terms, (value.commit,), openings=(opening,), verify=call.verify)
    refuse_if(not are_files_of(value.files, escrow.agreement.job, opening.body), Status.FILES_MISMATCH)
    state = consume_quota(state, OWN_PROOFS if is_own else ACCUSATIONS, member)
    load_kib = FLAT_KIB + count_kib(sum(map(len, msgspec.structs.astuple(value.files))))
    if escrow.settlement is not None:  # no escrow is left to pay for a false report
        require_funds(state, escrow.agreement.requester, load_kib)
    system = load_network_system(state.genesis.verifier)

    def is_valid() -> bool:
        return not isinstance(check_proved_claim(system, value.files, member, opening.body), str)

    if not call.block.judge(call.id, is_valid):
        # Charge the fee first, or a member could lose all its stake as a bond to an accomplice, and pay no fee.
        return _punish_false_proof(charge_fee(state, escrow, member, load_kib, "proof check"), escrow, call)
    terms = msgspec.structs.replace(terms, proved=(*terms.proved, commitment))
    state = with_escrow(state, msgspec.structs.replace(escrow, terms=terms))
    if is_own:
        return Done(hold_deposit(state, value.agreement, member, load_kib))
    return Done(bill_false_report(state, escrow, load_kib))


def _require_at_stake(escrow: Escrow, commitment: Digest) -> None:
    """Raise Refusal unless a provider has staked its bond on `commitment` in a forced round (a vote on the ledger)."""
    pending = escrow.pending
    if pending is None or not pending.forced:
        raise Refusal(Status.NO_WINDOW)
    staked = (seat.commitment for ballot in pending.ballots.rounds for seat in ballot.seats if seat.at_stake)
    refuse_if(commitment not in staked, Status.NOT_COMMITTED)


def _punish_false_proof(state: State, escrow: Escrow, call: Incoming[CheckProof]) -> Done:
    """Punish a provider whose proof is invalid: pay its bond to the requester, and reset its reputation score."""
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
    return Done(record_lost_bonds(update_scores(state, reputation), escrow, lost, why="false proof"), (event,))
