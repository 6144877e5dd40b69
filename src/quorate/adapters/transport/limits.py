"""The size limits of all transports, and their checks. An oversized message is refused, never truncated."""

from __future__ import annotations

from quorate.errors import InvalidField, PolicyRefused, TooLarge
from quorate.model.network_membership import DIRECT_MEMBERS_MAX, MEMBERS_MAX
from quorate.model.units import DIGEST_BYTES, MIB, Digest, Millis, NodeId

MESSAGE_BYTES_MAX = 16 * MIB
BLOB_RANGE_BYTES_MAX = 4 * MIB
"""The largest response to `fetch`. Larger blobs are fetched in ranges, so a lost connection costs only one range."""
BLOB_OFFSET_MAX = 2**63 - 1
INBOX_BYTES_MAX = 64 * MIB
"""The most bytes of received messages that may be queued. If the inbox is full, the senders have to wait."""


def check_room(members_now: int, hubs: bool) -> None:
    """Raise PolicyRefused if the network cannot take one more member."""
    if members_now < (MEMBERS_MAX if hubs else DIRECT_MEMBERS_MAX):
        return
    limit, fix = f"{MEMBERS_MAX} members", "remove a member with quorate network remove"
    if not hubs:
        limit = f"{DIRECT_MEMBERS_MAX} members without hubs"
        fix += ", or create a larger network with quorate network create --hubs"
    raise PolicyRefused(
        "the network is full: it has the maximum number of members", field="members", limit=limit, fix=fix
    )


def check_node(node: NodeId, field: str = "peer") -> None:
    """Check the length of a node id. An id of another length could produce an unrelated Zenoh key."""
    if len(node) != DIGEST_BYTES:
        raise InvalidField(
            f"the node id has the wrong length ({len(node)} bytes)",
            field=field,
            limit=f"{DIGEST_BYTES} bytes",
            fix="use a NodeId",
        )


def check_message(peer: NodeId, message: bytes) -> None:
    """Validate the arguments of `Transport.send`."""
    check_node(peer)
    if len(message) > MESSAGE_BYTES_MAX:
        raise TooLarge(
            f"the message is too large ({len(message)} bytes) to send to another node",
            field="message",
            limit=f"{MESSAGE_BYTES_MAX} bytes",
            fix="store the data as a blob and send its digest",
        )


def check_range(peer: NodeId, digest: Digest, offset: int, size: int, timeout_ms: Millis) -> None:
    """Validate the arguments of `Transport.fetch`."""
    check_node(peer)
    if len(digest) != DIGEST_BYTES:
        raise InvalidField(
            f"the digest has the wrong length ({len(digest)} bytes)",
            field="digest",
            limit=f"{DIGEST_BYTES} bytes",
            fix="use a Digest",
        )
    if not 0 <= offset <= BLOB_OFFSET_MAX:
        raise InvalidField(
            f"{offset} is not a valid offset for downloading a blob from another node",
            field="offset",
            limit=f"0 to {BLOB_OFFSET_MAX}",
            fix="start at 0",
        )
    if size > BLOB_RANGE_BYTES_MAX:
        limit = f"{BLOB_RANGE_BYTES_MAX} bytes"
        raise TooLarge(
            f"the requested range is too large ({size} bytes) for one download from another node",
            field="size",
            limit=limit,
            fix="request smaller ranges",
        )
    if size < 1:
        raise InvalidField(
            f"the requested range is too small ({size} bytes) for a download from another node",
            field="size",
            limit="1 byte or more",
            fix="request at least one byte",
        )
    if timeout_ms < 1:
        raise InvalidField(
            f"the timeout is too short ({timeout_ms} ms) for a download from another node",
            field="timeout_ms",
            limit="1 ms or more",
            fix="wait at least 1 ms",
        )
