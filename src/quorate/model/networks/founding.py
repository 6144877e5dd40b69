"""The file that organisations exchange to found a network together (docs/adr/networks.md)."""

from quorate.model.networks.admission import Pem, Sentence
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import KIB, Ms, Word
from quorate.model.validators import SeatKeys


class FoundingCard(Value, frozen=True, tag="founding_card"):
    """The public keys of one founding organisation. Its admission endpoint is at `address`. Its validator, node and
    consensus engine listen on the next port numbers. `seat` has the validator's consensus keys."""

    first_protocol = 10
    size_max = 64 * KIB

    operator: Word
    address: Sentence
    authority_pem: Pem
    node: KeyBundle
    user: KeyBundle
    validator: KeyBundle
    seat: SeatKeys
    created_ms: Ms
