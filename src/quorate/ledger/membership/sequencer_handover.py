"""The rule by which a sequencer hands its ledger over to validators (docs/adr/ledger.md).

    Propose and Approve, by the governors ──▶ RetireSequencer ──▶ era 1, with the sequencer as the only validator

From there, validators join and leave by the rules of `ledger.membership.validator_changes`.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.checkpoints import HANDOVER_DOMAIN, seat_of
from quorate.crypto.digests import value_digest
from quorate.crypto.ristretto import check_point
from quorate.crypto.signing import node_id, verify
from quorate.errors import PeerError
from quorate.ledger.membership.member_changes import list_open_proposals, record_member_change, update_proposal
from quorate.ledger.membership.registry import add_account
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Account, State, replace
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.ledger.treasury import debit_treasury
from quorate.ledger.validator_set import VALIDATOR
from quorate.model.network_membership import Joined
from quorate.model.networks.governance import FOUNDER, Proposal
from quorate.model.units import MicroCredits, Millis
from quorate.model.validators import (
    HANDED_OVER_VOTE_KEY_BYTES,
    Endorsement,
    Handover,
    RetireSequencer,
    SeatKeys,
    ValidatorSet,
)

NAME = "sequencer"
"""The member name of the first validator. No other member can have taken it."""


def find_approved_handover(state: State) -> Proposal | None:
    """Return the open proposal by which enough governors allow the sequencer to hand over, or None."""
    proposals = (proposal for proposal in list_open_proposals(state) if proposal.motion.hand_over)
    return next(filter(state.governors.carry, proposals), None)


def build_first_validators(state: State, keys: SeatKeys, time_ms: int) -> ValidatorSet:
    """Return the validators of era 1, which the sequencer signs. `time_ms` is the time of the handover's block.

    `keys` are the sequencer's keys as a validator: for votes, for the blocks' randomness (`draw`), and for Ethereum.
    """
    genesis = state.genesis
    seat = seat_of(node_id(genesis.ledger[0]), FOUNDER, genesis.joining.stake_micro, keys.evm)
    return ValidatorSet(era=1, seats=(seat,), time_ms=Millis(time_ms))


def retire_sequencer(state: State, call: Incoming[RetireSequencer]) -> Done:
    """Begin era 1 (the first validator set), with the sequencer as its only validator, if the governors approved."""
    keys = call.value.keys
    signature = call.value.signature
    refuse_if(state.has_validators, Status.TOO_LATE, "validators order this ledger")
    refuse_if(call.signer not in state.sequencers, Status.NOT_AUTHORISED)
    proposal = find_approved_handover(state)
    if proposal is None:
        raise Refusal(Status.TOO_FEW_APPROVALS)
    refuse_if(len(keys.vote) != HANDED_OVER_VOTE_KEY_BYTES, Status.WEAK_KEY, "vote")
    try:
        check_point(keys.draw, "draw")
    except PeerError:
        raise Refusal(Status.WEAK_KEY, "draw") from None
    validators = build_first_validators(state, keys, call.block.time_ms)
    try:
        verify(
            call.signer, state.genesis.ledger[0], HANDOVER_DOMAIN, state.network, value_digest(validators), signature
        )
    except PeerError:
        raise Refusal(Status.BAD_SIGNATURE, "endorsement") from None
    handover = Handover(validators, bundles=(), endorsements=(Endorsement(call.signer, signature),))
    council = msgspec.structs.replace(state.council, keys=((call.signer, keys),), handovers=(handover,))
    return update_proposal(_admit_sequencer(replace(state, council=council)), call, proposal, is_done=True)


def _admit_sequencer(state: State) -> Done:
    """Make the sequencer a member with the role of a validator, and lend it the stake that each validator gets.

    Raise Refusal if the treasury has too little.
    """
    bundle = state.genesis.ledger[0]
    stake = state.genesis.joining.stake_micro
    account = Account(
        bundle=bundle,
        role=VALIDATOR,
        operator=FOUNDER,
        balance_micro=0,
        stake_micro=stake,
        name=NAME,
        neighbourhood=FOUNDER,
        lent_micro=stake,
    )
    event = Joined(
        network=state.network,
        number=len(state.changes) + 1,
        account=node_id(bundle),
        bundle=bundle,
        role=VALIDATOR,
        name=NAME,
        operator=FOUNDER,
        neighbourhood=FOUNDER,
        user=None,
        stake_micro=stake,
        credits_micro=MicroCredits(0),
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    return record_member_change(Done(debit_treasury(add_account(state, account), stake)), event)
