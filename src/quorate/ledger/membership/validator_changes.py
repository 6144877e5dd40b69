"""The rules by which validators join and leave (docs/adr/ledger.md).

    admitted ──▶ TakeSeat ──▶ chosen at the end of a block ──▶ Endorse, by more than a third ──▶ the next era

An *era* is the period of one validator set, and a *seat* is a position in that set. A validator requests its seat
itself, once it has all blocks, because a validator that cannot vote yet might halt the ledger. It loses the seat if it
is removed, if it signs conflicting votes, or if its stake falls below the bond. The set never becomes empty.

Each rule takes a transaction in `call`, and returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Any

import msgspec

from quorate.crypto.checkpoints import HANDOVER_DOMAIN, seat_of
from quorate.crypto.digests import value_digest
from quorate.crypto.ristretto import check_point
from quorate.crypto.signing import verify
from quorate.errors import PeerError
from quorate.ledger.rule import BlockContext, Done, Incoming
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import State, replace
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.ledger.validator_set import VALIDATOR
from quorate.model.units import AMOUNT_MAX, DAY_MS, LEDGER_KEYS_MAX, MicroCredits, Millis, NodeId
from quorate.model.validators import (
    Endorse,
    Endorsement,
    Handover,
    TakeSeat,
    ValidatorSeat,
    ValidatorSet,
    ValidatorSlashed,
)

REWEIGH_MS = DAY_MS
"""The minimum time between eras if only stakes have changed or a former validator returns, because each era makes all
later receipts larger. The delay is safe: withdrawn stake can be slashed for longer than this."""


def take_seat(state: State, call: Incoming[TakeSeat]) -> Done:
    """Register an admitted validator's keys (for votes, randomness and the EVM), so that the next set can include
    it."""
    council = state.council
    account = state.accounts[call.signer]
    keys = call.value.keys
    refuse_if(not council.keys, Status.MALFORMED, "a sequencer orders this ledger")
    if council.keys_of(call.signer) == keys:
        return Done(state)
    # The consensus engine exits if it is given a key of another type, or the same key twice.
    refuse_if(len(keys.vote) != len(council.keys[0][1].vote), Status.WEAK_KEY, "vote")
    refuse_if(council.keys_of(call.signer) is not None, Status.ALREADY_REGISTERED, "with other keys")
    refuse_if(any(keys.vote == other.vote or keys.draw == other.draw for _, other in council.keys), Status.KEY_SHARED)
    refuse_if(any(keys.evm == other.evm for _, other in council.keys), Status.KEY_SHARED, "evm")
    refuse_if(account.role != VALIDATOR or account.removed, Status.NOT_ADMITTED, "as a validator")
    seats = _select_seats(state)
    refuse_if(any(seat.operator == account.operator for seat in seats), Status.NO_SEAT, "its operator has one")
    refuse_if(len(seats) == LEDGER_KEYS_MAX, Status.NO_SEAT, f"all {LEDGER_KEYS_MAX} are taken")
    try:
        check_point(keys.draw, "draw")
    except PeerError:
        raise Refusal(Status.WEAK_KEY, "draw") from None
    return Done(_update_council(state, keys=(*council.keys, (call.signer, keys))))


def review_validators(state: State) -> State:
    """Return the state at the end of a block, with the next validators chosen if the set must change."""
    council = state.council
    if not council.keys or council.chosen:
        return state
    seats = _select_seats(state)
    sitting = council.sitting
    if not seats or seats == sitting.seats:
        return state
    chosen = ValidatorSet(era=council.era + 1, seats=seats, time_ms=Millis(state.time_ms))
    ever = {account for era in range(chosen.era) for account in council.of(era).accounts}
    can_wait = set(sitting.accounts) <= set(chosen.accounts) <= ever
    return state if can_wait and state.time_ms < sitting.time_ms + REWEIGH_MS else _update_council(state, chosen=chosen)


def _select_seats(state: State) -> tuple[ValidatorSeat, ...]:
    """Return the validator set that the current stakes justify: one per operator, with capped voting power."""
    seats: dict[str, ValidatorSeat] = {}
    for key, keys in state.council.keys:
        account = state.accounts[key]
        if _may_validate(state, key) and len(seats) < LEDGER_KEYS_MAX:
            seats.setdefault(account.operator, seat_of(key, account.operator, account.stake_micro, keys.evm))
    return _cap_voting_power(sorted(seats.values(), key=lambda seat: seat.account))


def _cap_voting_power(seats: list[ValidatorSeat]) -> tuple[ValidatorSeat, ...]:
    """Reduce the power of the strongest validators as little as possible.

    Of four or more, none reaches a third, so the others can decide without it. Of two or three, none reaches two
    thirds, so the others can hand over without it.
    """
    if len(seats) < 2:
        return tuple(seats)
    thirds = 1 if len(seats) >= 4 else 2
    powers = [seat.power for seat in seats]

    def is_too_much(cap: int) -> bool:
        """Return whether a validator with power `cap` would still be too strong."""
        return 3 * cap >= thirds * sum(min(power, cap) for power in powers)

    power_max = bisect_left(range(1, max(powers) + 1), True, key=is_too_much)
    return tuple(msgspec.structs.replace(seat, power=min(seat.power, power_max)) for seat in seats)


def _may_validate(state: State, key: NodeId) -> bool:
    """Return whether `key` may be a validator: it is a member, is not banned, and has at least one bond at stake."""
    account = state.accounts[key]
    return not account.removed and key not in state.council.banned and account.stake_micro >= state.genesis.bond_micro


def is_indispensable(state: State, key: NodeId) -> bool:
    """Return whether `key` orders the ledger (as its sequencer or a validator), and the others have too little voting
    power to approve a new validator set without it.
    """
    others = {other for other, _ in state.council.keys if other != key and not state.accounts[other].removed}
    sets = filter(None, (state.council.sitting, state.council.chosen))
    return any(key in validators.accounts and not validators.vouched_by(others) for validators in sets)


def awaits_endorsement(state: State, account: NodeId) -> bool:
    """Return whether `account` is a current validator that has yet to endorse the chosen successors."""
    council = state.council
    has_signed = any(item.account == account for item in council.endorsements)
    return council.chosen is not None and account in council.sitting.accounts and not has_signed


def endorse_validators(state: State, call: Incoming[Endorse]) -> Done:
    """Record a validator's endorsement of the next set, and begin its era once over a third of the power has signed.

    From then on the new set can be proved to everybody. A late signature changes nothing.
    """
    council = state.council
    signature = call.value.signature
    chosen = council.chosen
    sitting = council.sitting
    if call.value.era <= council.era:
        return Done(state)
    refuse_if(call.signer not in sitting.accounts, Status.NOT_AUTHORISED)
    if chosen is None or call.value.era != chosen.era:
        raise Refusal(Status.TOO_EARLY)
    if not awaits_endorsement(state, call.signer):
        return Done(state)
    try:
        bundle = state.accounts[call.signer].bundle
        verify(call.signer, bundle, HANDOVER_DOMAIN, state.network, value_digest(chosen), signature)
    except PeerError:
        raise Refusal(Status.BAD_SIGNATURE, "endorsement") from None
    endorsements = (*council.endorsements, Endorsement(account=call.signer, signature=signature))
    if not sitting.vouched_by({item.account for item in endorsements}):
        return Done(_update_council(state, endorsements=endorsements))
    bundles = tuple(state.accounts[key].bundle for key in chosen.accounts if key not in sitting.accounts)
    handover = Handover(validators=chosen, bundles=bundles, endorsements=endorsements)
    return Done(_update_council(state, handovers=(*council.handovers, handover), chosen=None, endorsements=()))


def slash_offenders(state: State, block: BlockContext) -> Done:
    """Destroy the stakes of the validators that `block` reports for double signing, and ban them.

    If the treasury got the money instead, the founder could cheat at no cost.
    """
    events = []
    for offender in block.offenders:
        state, lost = confiscate_stake(state, offender, most_micro=AMOUNT_MAX)
        council = state.council
        burnt = MicroCredits(lost)
        state = _update_council(state, banned=(*council.banned, offender), burnt_micro=council.burnt_micro + burnt)
        events.append(
            ValidatorSlashed(
                network=state.network,
                offender=offender,
                burnt_micro=burnt,
                height=block.height,
                time_ms=Millis(block.time_ms),
            )
        )
    return Done(state, tuple(events))


def _update_council(state: State, **changes: Any) -> State:
    """Return the state with the given fields changed in its record of validators (`council`)."""
    return replace(state, council=msgspec.structs.replace(state.council, **changes))
