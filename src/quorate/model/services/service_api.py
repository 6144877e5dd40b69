"""The API requests and responses between the owner of a service and its node."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_release import GiveServiceKey
from quorate.model.services.web import WebRequest
from quorate.model.units import Bytes32, Node, Word

LISTED_SERVICES_MAX = 1024


class ServiceListing(Value, frozen=True, tag="service_listing"):
    """The service records that the node has received from the ledger, sorted by name and without proofs."""

    records: Annotated[tuple[ServiceRecord, ...], msgspec.Meta(max_length=LISTED_SERVICES_MAX)]


class KeyForMember(Value, frozen=True, tag="key_for_member"):
    """The service's key, wrapped for `member`. The node forwards it, and cannot decrypt it."""

    member: Node
    given: GiveServiceKey


class ServiceVisit(Value, frozen=True, tag="service_visit"):
    """A request for the service with this `name`. Repeating it with the same `nonce` has no further effect."""

    size_max = WebRequest.size_max + 1024

    name: Word
    request: WebRequest
    nonce: Bytes32
