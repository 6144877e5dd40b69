"""Lists of the governors' admission endpoints, for a node that cannot reach the ledger (docs/adr/networks.md)."""

from typing import Annotated

import msgspec

from quorate.model.networks.admission import DESKS_BYTES_MAX, Sentence
from quorate.model.networks.governance import GOVERNORS_MAX, Governor
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.units import MIB, Count


class Desks(Value, frozen=True, tag="desks"):
    """The `governors`, with their admission endpoints, after `known` membership changes. The responding governor is
    listed twice while the ledger lacks its new certificate or address."""

    first_protocol = 10
    size_max = DESKS_BYTES_MAX

    known: Count
    governors: Annotated[tuple[Governor, ...], msgspec.Meta(max_length=GOVERNORS_MAX + 1)]


class DesksAnswer(Value, frozen=True, tag="desks_answer"):
    """The response to a `DesksRequest`. The node with the keys `bundle` signs the request and `desks`, as the caller
    may not know its certificate. `connect` has its mesh addresses, trusted only if that certificate is known."""

    first_protocol = 10
    size_max = MIB

    desks: Desks
    connect: Annotated[tuple[Sentence, ...], msgspec.Meta(max_length=1024)]
    bundle: KeyBundle
    signature: SignatureBytes
