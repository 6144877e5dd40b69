"""The rules by which validators join and leave (docs/adr/0074).

    admitted ──▶ TakeSeat ──▶ chosen at the end of a block ──▶ Endorse, by more than a third ──▶ the next era

A validator takes its seat itself, when it has all blocks: a seat that cannot vote yet might halt the ledger. It loses
the seat if it is removed, if it equivocates, or if its stake falls below the bond. The last ones always stay.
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
from quorate.ledger.stakes import forfeited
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
"""Each era makes all later receipts larger. So other stakes alone, or a return, begin at most one in this time. Stake
that is taken back can be slashed for longer."""


def take_seat(state: State, call: Incoming[TakeSeat]) -> Done:
    council, account, keys = state.council, state.accounts[call.signer], call.value.keys
    refuse_if(not council.keys, Status.MALFORMED, "a sequencer orders this ledger")
    if council.keys_of(call.signer) == keys:
        return Done(state)
    # An engine ends if it is given a key of another kind, or one key twice.
    refuse_if(len(keys.vote) != len(council.keys[0][1].vote), Status.WEAK_KEY, "vote")
    refuse_if(council.keys_of(call.signer) is not None, Status.ALREADY_REGISTERED, "with other keys")
    refuse_if(any(keys.vote == other.vote or keys.draw == other.draw for _, other in council.keys), Status.KEY_SHARED)
    refuse_if(any(keys.evm == other.evm for _, other in council.keys), Status.KEY_SHARED, "evm")
    refuse_if(account.role != VALIDATOR or account.removed, Status.NOT_ADMITTED, "as a validator")
    seats = _deserved(state)
    refuse_if(any(seat.operator == account.operator for seat in seats), Status.NO_SEAT, "its operator has one")
    refuse_if(len(seats) == LEDGER_KEYS_MAX, Status.NO_SEAT, f"all {LEDGER_KEYS_MAX} are taken")
    try:
        check_point(keys.draw, "draw")
    except PeerError:
        raise Refusal(Status.WEAK_KEY, "draw") from None
    return Done(_with(state, keys=(*council.keys, (call.signer, keys))))


def reviewed(state: State) -> State:
    """The state at the end of a block. If the validators must change, the next ones are chosen."""
    council = state.council
    if not council.keys or council.chosen:
        return state
    seats, sitting = _deserved(state), council.sitting
    if not seats or seats == sitting.seats:
        return state
    chosen = ValidatorSet(era=council.era + 1, seats=seats, time_ms=Millis(state.time_ms))
    ever = {account for era in range(chosen.era) for account in council.of(era).accounts}
    can_wait = set(sitting.accounts) <= set(chosen.accounts) <= ever
    return state if can_wait and state.time_ms < sitting.time_ms + REWEIGH_MS else _with(state, chosen=chosen)


def _deserved(state: State) -> tuple[ValidatorSeat, ...]:
    seats: dict[str, ValidatorSeat] = {}
    for key, keys in state.council.keys:
        account = state.accounts[key]
        if _may_sit(state, key) and len(seats) < LEDGER_KEYS_MAX:
            seats.setdefault(account.operator, seat_of(key, account.operator, account.stake_micro, keys.evm))
    return _capped(sorted(seats.values(), key=lambda seat: seat.account))


def _capped(seats: list[ValidatorSeat]) -> tuple[ValidatorSeat, ...]:
    """Cuts the strongest down as little as possible. Of four or more, none reaches a third, so the others decide
    without it. Of two or three, none reaches two thirds, so the others can hand over without it."""
    if len(seats) < 2:
        return tuple(seats)
    thirds, powers = 1 if len(seats) >= 4 else 2, [seat.power for seat in seats]

    def is_too_much(cap: int) -> bool:
        return 3 * cap >= thirds * sum(min(power, cap) for power in powers)

    most = bisect_left(range(1, max(powers) + 1), True, key=is_too_much)
    return tuple(msgspec.structs.replace(seat, power=min(seat.power, most)) for seat in seats)


def _may_sit(state: State, key: NodeId) -> bool:
    account = state.accounts[key]
    return not account.removed and key not in state.council.banned and account.stake_micro >= state.genesis.bond_micro


def is_indispensable(state: State, key: NodeId) -> bool:
    """Whether the others could not hand over without this sequencer or validator."""
    others = {other for other, _ in state.council.keys if other != key and not state.accounts[other].removed}
    sets = filter(None, (state.council.sitting, state.council.chosen))
    return any(key in validators.accounts and not validators.vouched_by(others) for validators in sets)


def awaits_endorsement(state: State, account: NodeId) -> bool:
    council = state.council
    has_signed = any(item.account == account for item in council.endorsements)
    return council.chosen is not None and account in council.sitting.accounts and not has_signed


def endorse(state: State, call: Incoming[Endorse]) -> Done:
    """Begins the next era as soon as its validators can be proved to everybody. A late signature changes nothing."""
    council, signature = state.council, call.value.signature
    chosen, sitting = council.chosen, council.sitting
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
        return Done(_with(state, endorsements=endorsements))
    bundles = tuple(state.accounts[key].bundle for key in chosen.accounts if key not in sitting.accounts)
    handover = Handover(validators=chosen, bundles=bundles, endorsements=endorsements)
    return Done(_with(state, handovers=(*council.handovers, handover), chosen=None, endorsements=()))


def slash_offenders(state: State, block: BlockContext) -> Done:
    """Burns the stakes of the block's offenders. If the treasury got them, the founder could equivocate for nothing."""
    events = []
    for offender in block.offenders:
        state, lost = forfeited(state, offender, AMOUNT_MAX)
        council, burnt = state.council, MicroCredits(lost)
        state = _with(state, banned=(*council.banned, offender), burnt_micro=council.burnt_micro + burnt)
        events.append(ValidatorSlashed(state.network, offender, burnt, block.height, Millis(block.time_ms)))
    return Done(state, tuple(events))


def _with(state: State, **changes: Any) -> State:
    return replace(state, council=msgspec.structs.replace(state.council, **changes))
