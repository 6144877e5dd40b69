"""How many seats of a provider one organisation may hold (docs/adr/services.md). A read replica counts as a seat.

It gets another seat only while it holds fewer than are free. So the first can take 32 of 64, the next 16, and so on.
Anybody may be behind an account that nobody has admitted, so the seats of these count for every organisation.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from functools import lru_cache

from quorate.crypto.signing import node_id
from quorate.ledger.state import State
from quorate.model.codec import decode, type_tag, type_tag_in
from quorate.model.network_membership import UNINVITED, Joined
from quorate.model.organisations import Organisations
from quorate.model.service import SERVICES_MAX
from quorate.model.units import NodeId

UNINVITED_SEATS_MAX = SERVICES_MAX // 4


class SeatShares:
    """The capacity that providers have for one more service of `owner`.

    A substitute adds nothing to the owner's seats, so it needs only a free one. Otherwise whoever exhausts a share
    could keep a member that was voted out.
    """

    def __init__(self, state: State, owner: NodeId, *, for_substitute: bool = False) -> None:
        """Count the web services that each provider hosts, by their owners' organisations, to decide where `owner` may
        place one more. `for_substitute` lifts the organisation's limit, for replacing a host.
        """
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
        """Return whether this provider may host one more web service of the owner, within its capacity and the fair
        share of the owner's organisation.
        """
        held = self._held[provider]
        free = self.free(provider)
        if not self._is_capped:
            return free > 0
        if self.organisation != UNINVITED:
            return held[self.organisation] + held[UNINVITED] < free
        largest = max((seats for name, seats in held.items() if name != UNINVITED), default=0)
        return held[UNINVITED] < UNINVITED_SEATS_MAX and largest + held[UNINVITED] < free


def _map_organisations(state: State) -> Organisations:
    """Return the organisation of each account that was founded or admitted."""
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
