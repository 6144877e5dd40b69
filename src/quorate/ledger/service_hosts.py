"""Draws the members of a service from the offers (docs/adr/0138).

The draw at the opening also orders a reserve. Substitutes and copies come from it, so whoever makes a later block
cannot choose them. Only when nobody of the reserve stands, the entropy of the present block decides.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from quorate.cohort.selection import panel_order
from quorate.crypto.digests import digest
from quorate.ledger.contract_panels import is_absent
from quorate.ledger.rule import BlockContext
from quorate.ledger.state import ServiceRow, State
from quorate.market.outlier_filter import common_engine, dear_above
from quorate.model.offer import HostingOffer, Offer
from quorate.model.service import SERVICES_MAX, ServiceSeat
from quorate.model.units import Digest, NodeId

RESERVE_MAX = 16


def drawn_seats(state: State, needs: Sequence[str], beacon: Digest) -> list[ServiceSeat]:
    """All that may get a seat now, one of each operator, in the order of `beacon`."""
    offers = _standing(state, needs)
    # One draw chooses the node of each operator and another the order, or many nodes would bring an earlier place.
    chosen: dict[str, NodeId] = {}
    for provider in panel_order(offers, digest("service node", beacon)):
        chosen.setdefault(state.accounts[provider].operator, provider)
    fitting = _usual([offers[provider] for provider in chosen.values()], state.rules.engine_at_tie)
    busy = Counter(one for row in state.services.values() if row.is_live for one in row.record.members)
    seats = {
        offer.provider: ServiceSeat(offer.provider, state.accounts[offer.provider].operator, offer.seal_key, hosting)
        for offer in fitting
        if (hosting := offer.hosting) and busy[offer.provider] < SERVICES_MAX
    }
    return [seats[provider] for provider in panel_order(seats, beacon)]


def newcomers(state: State, row: ServiceRow, block: BlockContext) -> list[ServiceSeat]:
    """Those that may join the service, the next one first. Their operators have no member in it."""
    record = row.record
    taken = {seat.operator for seat in (*record.seats, *record.copies)}
    seats = drawn_seats(state, record.needs, digest("service newcomer", block.entropy32, record.service))
    places = {operator: place for place, operator in enumerate(row.reserve)}
    free = (seat for seat in seats if seat.operator not in taken)
    return sorted(free, key=lambda seat: places.get(seat.operator, RESERVE_MAX))


def _standing(state: State, needs: Sequence[str]) -> dict[NodeId, Offer]:
    """The newest offer of each provider, if it is for such services."""
    found: dict[NodeId, Offer] = {}
    for provider, account in state.accounts.items():
        if not account.offers or is_absent(account, state.time_ms) or account.stake_micro < state.genesis.bond_micro:
            continue
        offer = state.offers[account.offers[-1]]
        is_able = offer.hosting and not offer.simulated and set(needs) <= set(offer.capabilities)
        if is_able and offer.expires_ms > state.time_ms:
            found[provider] = offer
    return found


def _usual(offers: list[Offer], at_tie: str) -> list[Offer]:
    """Leaves out whoever is much too dear in any price, or counts fuel with another engine than most."""
    prices = {offer.provider: _prices(offer.hosting) for offer in offers if offer.hosting}
    limits = [dear_above(column) for column in zip(*prices.values(), strict=True)]
    engine = common_engine([(offer.provider, offer.engine) for offer in offers], len(offers), at_tie)
    return [
        offer
        for offer in offers
        if offer.engine == engine and all(own <= most for own, most in zip(prices[offer.provider], limits, strict=True))
    ]


def _prices(hosting: HostingOffer) -> tuple[int, ...]:
    return hosting.minute_micro, hosting.giga_fuel_micro, hosting.mebibyte_day_micro
