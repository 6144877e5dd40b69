"""Draws the providers that host a service from the offers (docs/adr/services.md). A *seat* is one host's place.

The first draw also orders a *reserve* of operators. Substitutes and read replicas (`copies`) come from it, so a later
block's producer cannot choose them. The current block's entropy decides only if none of the reserve is available.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import lru_cache

from quorate.cohort.selection import panel_order
from quorate.crypto.digests import digest
from quorate.crypto.signing import node_id
from quorate.ledger.contract_panels import is_absent
from quorate.ledger.rule import BlockContext
from quorate.ledger.state import ServiceRow, State
from quorate.ledger.status_codes import Status, refuse_if
from quorate.market.outlier_filter import common_engine, dear_above
from quorate.model.network_membership import UNINVITED, Joined
from quorate.model.networks.organisations import Organisations
from quorate.model.offer import HostingOffer, Offer
from quorate.model.serialization.codec import decode, type_tag, type_tag_in
from quorate.model.services.service import SERVICES_MAX, OpenService, ServiceSeat
from quorate.model.units import Digest, NodeId

RESERVE_MAX = 16
REGION_OPERATORS_MIN = 2
"""The fewest operators that make a region count. Regions are unverified, so one operator could invent its own."""
SEATS_FULL = "the seats are full"

UNINVITED_SEATS_MAX = SERVICES_MAX // 4


def draw_seats(state: State, owner: NodeId, request: OpenService, beacon: Digest) -> list[ServiceSeat]:
    """Return the providers that may host the new web service of `owner`, one for each operator, ordered by the random
    value `beacon`. Raise Refusal if too few can.
    """
    shares = SeatShares(state, owner)
    wanted = request.members
    able = _list_capable_hosts(state, request.needs, beacon, shares)
    refuse_if(len(able) < wanted, Status.TOO_FEW_HOSTS, f"{len(able)} operator(s) of {wanted}")
    free = sum(shares.free(seat.member) > 0 for seat in able)
    refuse_if(free < wanted, Status.TOO_FEW_HOSTS, f"{SEATS_FULL}: {free} operator(s) of {wanted} have a free one")
    seats = _order_available_seats(able, shares, beacon)
    refuse_if(len(seats) < wanted, Status.SEAT_SHARE_USED, shares.organisation)
    return seats


def _order_available_seats(able: list[ServiceSeat], shares: SeatShares, beacon: Digest) -> list[ServiceSeat]:
    """Return the hosts in `able` that have capacity for the service's owner, in the random order of `beacon`."""
    seats = {seat.member: seat for seat in able if shares.has_room(seat.member)}
    return [seats[provider] for provider in panel_order(seats, beacon)]


def _list_capable_hosts(state: State, needs: Sequence[str], beacon: Digest, shares: SeatShares) -> list[ServiceSeat]:
    """Return one provider of each operator that could host a web service with the capabilities in `needs`, with or
    without free capacity. The random value `beacon` chooses among an operator's nodes, and `shares` says which have
    capacity.
    """
    offers = _find_hosting_offers(state, needs)
    # Nodes and their order are drawn separately, or an operator with many nodes would tend to come first.
    chosen: dict[str, NodeId] = {}
    nodes = list(panel_order(offers, digest("service node", beacon)))
    if state.rules.caps_organisations:
        nodes.sort(key=lambda provider: not shares.has_room(provider))
    for provider in nodes:
        chosen.setdefault(state.accounts[provider].operator, provider)
    fitting = _drop_outliers([offers[provider] for provider in chosen.values()], state.rules.engine_at_tie)
    return [
        ServiceSeat(
            member=offer.provider,
            operator=state.accounts[offer.provider].operator,
            seal_key=offer.seal_key,
            hosting=hosting,
        )
        for offer in fitting
        if (hosting := offer.hosting)
    ]


def list_newcomers(
    state: State, row: ServiceRow, block: BlockContext, *, for_substitute: bool = False
) -> list[ServiceSeat]:
    """Return the providers that may join the service, the next one first. Their operators have no member in it.

    `row` is the web service, and `block` supplies randomness. `for_substitute` lifts the limit on the owner's share of
    a provider, for replacing a host.
    """
    record = row.record
    taken = {seat.operator for seat in (*record.seats, *record.copies)}
    shares = SeatShares(state, record.owner, for_substitute=for_substitute)
    beacon = digest("service newcomer", block.entropy32, record.service)
    seats = _order_available_seats(_list_capable_hosts(state, record.needs, beacon, shares), shares, beacon)
    return order_by_reserve(row, [seat for seat in seats if seat.operator not in taken])


def order_by_reserve(row: ServiceRow, seats: Sequence[ServiceSeat]) -> list[ServiceSeat]:
    """Return the seats in the order of the service's reserve. Operators that are not in the reserve come last."""
    places = {operator: place for place, operator in enumerate(row.reserve)}
    return sorted(seats, key=lambda seat: places.get(seat.operator, RESERVE_MAX))


def order_by_region(state: State, members: Sequence[ServiceSeat], drawn: Sequence[ServiceSeat]) -> list[ServiceSeat]:
    """Return the `drawn` candidates for read replicas, beginning with one for each region that `members` lack."""
    if not state.rules.spreads_replicas:
        return list(drawn)

    def region_of(seat: ServiceSeat) -> str:
        """Return the region in the provider's newest offer, or an empty text."""
        offers = state.accounts[seat.member].offers
        return state.offers[offers[-1]].region if offers else ""

    operators = Counter(map(region_of, drawn))  # candidates all have different operators
    served = {"", *map(region_of, members)}
    first: dict[str, ServiceSeat] = {}
    for seat in drawn:
        if (region := region_of(seat)) not in served and operators[region] >= REGION_OPERATORS_MIN:
            first.setdefault(region, seat)
    return [*first.values(), *(seat for seat in drawn if first.get(region_of(seat)) is not seat)]


def _find_hosting_offers(state: State, needs: Sequence[str]) -> dict[NodeId, Offer]:
    """Return the newest offer of each available provider, if it offers hosting with the capabilities in `needs`."""
    found: dict[NodeId, Offer] = {}
    for provider, account in state.accounts.items():
        if not account.offers or is_absent(account, state.time_ms) or account.stake_micro < state.genesis.bond_micro:
            continue
        offer = state.offers[account.offers[-1]]
        is_able = offer.hosting and not offer.simulated and set(needs) <= set(offer.capabilities)
        if is_able and offer.expires_ms > state.time_ms:
            found[provider] = offer
    return found


def _drop_outliers(offers: list[Offer], at_tie: str) -> list[Offer]:
    """Return the hosting offers without those that are far too expensive in any price, or that run a minority execution
    engine. `at_tie` names the engine that is accepted even if only half of the operators run it.
    """
    prices = {offer.provider: _get_hosting_prices(offer.hosting) for offer in offers if offer.hosting}
    limits = [dear_above(column) for column in zip(*prices.values(), strict=True)]
    engine = common_engine([(offer.provider, offer.engine) for offer in offers], operators=len(offers), at_tie=at_tie)
    return [
        offer
        for offer in offers
        if offer.engine == engine
        and all(own <= limit for own, limit in zip(prices[offer.provider], limits, strict=True))
    ]


def _get_hosting_prices(hosting: HostingOffer) -> tuple[int, ...]:
    """Return a host's prices in micro-credits: per minute, per billion units of fuel, and per MiB stored for a day."""
    return hosting.minute_micro, hosting.giga_fuel_micro, hosting.mebibyte_day_micro


# A provider's seats are limited per organisation (docs/adr/services.md); a read replica counts as a seat. An
# organisation gets another seat only while it holds fewer than are free. So the first can take 32 of 64, the next 16,
# and so on. An uninvited account could belong to anybody, so its seats count against every organisation.


class SeatShares:
    """The capacity that providers have for one more service of `owner`.

    A substitute does not increase the owner's seats, so it needs only a free seat. Otherwise, exhausting an
    organisation's share would prevent the replacement of a member that was voted out.
    """

    def __init__(self, state: State, owner: NodeId, *, for_substitute: bool = False) -> None:
        """Count each provider's services by organisation. `for_substitute` lifts the organisation's limit."""
        self._is_capped = state.rules.caps_organisations and not for_substitute
        organisations = _map_organisations(state)
        self.organisation = organisations.of(owner)
        self._held = defaultdict[NodeId, Counter[str]](Counter)
        for row in state.services.values():
            for member in row.record.members if row.is_live else ():
                self._held[member][organisations.of(row.record.owner)] += 1

    def free(self, provider: NodeId) -> int:
        """Return how many more services the provider could host."""
        return SERVICES_MAX - self._held[provider].total()

    def has_room(self, provider: NodeId) -> bool:
        """Return whether the provider has a free seat that is within the share of the owner's organisation."""
        held = self._held[provider]
        free = self.free(provider)
        if not self._is_capped:
            return free > 0
        if self.organisation != UNINVITED:
            return held[self.organisation] + held[UNINVITED] < free
        largest = max((seats for name, seats in held.items() if name != UNINVITED), default=0)
        return held[UNINVITED] < UNINVITED_SEATS_MAX and largest + held[UNINVITED] < free


def _map_organisations(state: State) -> Organisations:
    """Return the organisation (operator) of each account that is in the genesis or was admitted later."""
    founders = ((node_id(entry.bundle), entry.operator) for entry in state.genesis.accounts)
    return Organisations(
        (*founders, *(entry for kept in state.changes.values() for entry in _list_admitted_accounts(kept.event)))
    )


@lru_cache(maxsize=8192)
def _list_admitted_accounts(event: bytes) -> tuple[tuple[NodeId, str], ...]:
    """Return the accounts, each with its operator, that an encoded ledger event admits to the network, or nothing for
    another kind of event.

    Only this event ties a user to an operator: the user's account names none.
    """
    if type_tag_in(event) != type_tag(Joined):
        return ()
    joined = decode(event, Joined)
    return tuple((node_id(bundle), joined.operator) for bundle in (joined.bundle, joined.user) if bundle)
