"""The owner's signatures that bypass the ledger: orders to deploy a release, and permits for the calling node."""

from __future__ import annotations

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity, verify
from quorate.errors import BadSignature, MalformedBytes
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_release import OwnerPermit, ReleaseOrder
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import OWN_PATHS, WebRequest
from quorate.model.units import Digest, Millis, NodeId

RELEASE_PATH = OWN_PATHS + "release"
ORDER_BYTES_MAX = 512
"""The size limit of an order. Anybody can send a forged one, and decoding a mebibyte of garbage is slow."""
_ORDER, _PERMIT = "service order", "service permit"
_TRAFFIC_PERMIT = "service traffic permit"


def order_request(order: ReleaseOrder) -> WebRequest:
    return WebRequest("PUT", RELEASE_PATH, (), encode(order))


def order_message(owner: Identity, network: Digest, order: ReleaseOrder, name: bytes) -> ServiceMessage:
    """Return a signed message that orders a release. `name` must be 32 random bytes."""
    request = order_request(order)
    return ServiceMessage(name, "owner", request, owner.sign(_ORDER, network, _order_digest(name, request)))


def order_in(message: ServiceMessage) -> ReleaseOrder | None:
    if message.origin != "owner" or len(message.request.body) > ORDER_BYTES_MAX:
        return None
    try:
        return decode(message.request.body, ReleaseOrder)
    except MalformedBytes:
        return None


def is_owners_order(record: ServiceRecord, network: Digest, message: ServiceMessage) -> bool:
    order = order_in(message)
    # With headers, the request could be too large to have a digest.
    if order is None or order.service != record.service or message.request.headers:
        return False
    return _is_signed(record, network, _ORDER, _order_digest(message.name, message.request), message.warrant)


def permit_for(owner: Identity, network: Digest, service: Digest, node: NodeId, expires_ms: Millis) -> OwnerPermit:
    return OwnerPermit(node, expires_ms, owner.sign(_PERMIT, network, _permit_digest(service, node, expires_ms)))


def is_owners_permit(record: ServiceRecord, network: Digest, permit: OwnerPermit) -> bool:
    signed = _permit_digest(record.service, permit.node, permit.expires_ms)
    return _is_signed(record, network, _PERMIT, signed, permit.signature)


def sign_traffic_permit(owner: Identity, network: Digest, service: Digest, node: NodeId) -> OwnerPermit:
    """Permit `node` to query a service's traffic, and nothing else, until the owner's keys are replaced."""
    return OwnerPermit(node, Millis(0), owner.sign(_TRAFFIC_PERMIT, network, _permit_digest(service, node, 0)))


def is_traffic_permit(record: ServiceRecord, network: Digest, permit: OwnerPermit, node: NodeId) -> bool:
    return _is_signed(record, network, _TRAFFIC_PERMIT, _permit_digest(record.service, node, 0), permit.signature)


def _order_digest(name: bytes, request: WebRequest) -> Digest:
    return digest(_ORDER, name, value_digest(request))


def _permit_digest(service: Digest, node: bytes, expires_ms: int) -> Digest:
    return digest(_PERMIT, service, node, expires_ms.to_bytes(8, "big"))


def _is_signed(record: ServiceRecord, network: Digest, domain: str, signed: Digest, signature: bytes) -> bool:
    try:
        verify(record.owner, record.owner_keys, domain, network, signed, signature)
    except BadSignature:
        return False
    return True
