"""An ask is a buyer's request to providers for individual offers. There is one round, and no counter-offer
(docs/adr/market.md).

    negotiation:  Ask ──▶ AskReply with the offer
    auction:      Ask ──▶ Bid ──▶ BidsClosed ──▶ AskReply with the offer that the bid has sealed

The responses are ordinary offers, which name the ask in their field `answers`.
"""

from typing import Annotated

import msgspec

from quorate.model.buying import Hold, Jobs, Way
from quorate.model.offer import Words
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import COHORT_MAX, Bytes32, Count, FuelAmount, Hash, Micro, Ms, Node, Word

BIDS_MAX = 256
"""The maximum number of providers that take part in one ask."""


class AskedWork(Part, frozen=True):
    """An ask's description of its jobs. It reveals nothing of program or input except the needed `capabilities`. `fuel`
    and `run_ms` are the most that one job can be billed for."""

    capabilities: Words
    privacy: Words
    memory_bytes: Count
    fuel: FuelAmount
    run_ms: Ms


class Ask(Value, frozen=True, tag="ask"):
    """A request for offers, signed by the buyer's `node`, for `jobs` equal jobs of `requester`. Each job needs `places`
    different operators. A run may cost at most `price_micro`; 0 sets no limit. Responses and bids must arrive by
    `closes_ms`, and the offers must be valid until `holds_until_ms`."""

    network: Hash
    node: Node
    requester: Node
    way: Way  # how the jobs buy, such as by auction or negotiation
    hold: Hold  # whether the work is uninterrupted, stoppable or on reserved machines
    wanted: AskedWork
    jobs: Jobs
    places: Annotated[int, msgspec.Meta(ge=1, le=COHORT_MAX)]
    price_micro: Micro
    closes_ms: Ms
    holds_until_ms: Ms
    nonce: Bytes32

    @property
    def is_sealed(self) -> bool:
        """Whether providers commit to their offers before anybody sees one."""
        return self.way == "auction"


class Bid(Value, frozen=True, tag="bid"):
    """A provider's sealed bid: `commitment` is the salted digest of its offer."""

    network: Hash
    ask: Hash  # the digest of the request for offers
    provider: Node
    commitment: Hash


class BidsClosed(Value, frozen=True, tag="bids_closed"):
    """The buyer's node names the commitments of all bids that came in time, sorted. Only these may be opened."""

    network: Hash
    ask: Hash
    commitments: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=BIDS_MAX)]


class AskReply(Value, frozen=True, tag="ask_reply"):
    """A provider's signed offer for an ask, or else its `refusal`. In an auction, `salt` opens the bid."""

    network: Hash
    ask: Hash
    offer: Signed | None
    salt: Annotated[bytes, msgspec.Meta(max_length=32)]
    refusal: Word
