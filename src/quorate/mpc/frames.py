"""Authenticates and encrypts the frames between two parties of a job on shares (docs/adr/secret-shares.md).

A frame has a header, a body and a 16-byte authentication tag. The keys are derived from a seed that only the two
parties and the client have, so neither a relaying node nor the transport has to be trusted. A *greeting* is a party's
status message, and an *attempt* is one try at the computation, with new nonces.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from hmac import compare_digest
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from quorate.crypto.digests import blob_digest, hkdf, keyed
from quorate.errors import BadSeal
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_session import MARK_BYTES, MARKED_ROUNDS_MAX, Greeting, LineRecord
from quorate.model.units import MIB, Digest, NodeId

PIECE_BYTES = MIB
"""Larger messages are split into pieces. Two pieces of each session must fit into the transport's buffer for a peer."""
GREETING, PIECE, LAST_PIECE = range(3)
HEAD = struct.Struct(">32sBBQ")  # the fields of `FrameHead`
TAG_BYTES = 16
OVERHEAD_BYTES = HEAD.size + TAG_BYTES


class FrameHead(NamedTuple):
    """A frame's header. `number` counts the pieces of one attempt in one direction."""

    agreement: bytes
    kind: int
    attempt: int = 0
    number: int = 0


def head_of(frame: bytes) -> FrameHead | None:
    """Parse a frame's header without authenticating it, or return None if the frame's size is invalid."""
    return FrameHead(*HEAD.unpack_from(frame)) if 0 <= len(frame) - OVERHEAD_BYTES <= PIECE_BYTES else None


@dataclass(frozen=True)
class Trio:
    """The three members of a job, as party number `place` sees them. `seeds` has the seed shared with each peer."""

    agreement: Digest
    members: tuple[NodeId, ...]
    place: int
    seeds: Mapping[int, bytes] = field(repr=False)

    @property
    def peers(self) -> tuple[int, ...]:
        return tuple(sorted(self.seeds))

    def key(self, peer: int, nonces: Sequence[bytes], use: str) -> bytes:
        """Derive a key that is shared with `peer` in one attempt. It changes if any of the three nonces changes."""
        return hkdf(keyed(self.seeds[peer], "session attempt", self.agreement, *self.members, *nonces), use)

    def masks(self, nonces: Sequence[bytes]) -> dict[int, bytes]:
        """Return the secret shared with each peer, from which the party derives its masks and joint random values."""
        return {peer: self.key(peer, nonces, "session masks") for peer in self.peers}

    def greet(self, peer: int, greeting: Greeting) -> bytes:
        data = HEAD.pack(*FrameHead(self.agreement, GREETING)) + encode(greeting)
        return data + self._tag(peer, self.place, data)

    def greeting_in(self, peer: int, frame: bytes) -> Greeting:
        """Authenticate and decode a greeting from `peer`. Raises a PeerError."""
        data = frame[:-TAG_BYTES]
        if not compare_digest(frame[-TAG_BYTES:], self._tag(peer, peer, data)):
            raise BadSeal(
                "in a job on secret shares, the greeting was not authenticated with the key that the two parties share",
                field="greeting",
            )
        return decode(data[HEAD.size :], Greeting)

    def _tag(self, peer: int, sender: int, data: bytes) -> bytes:
        return keyed(self.seeds[peer], "session greeting", bytes([sender]), data)[:TAG_BYTES]


def mark_of(message: bytes) -> bytes:
    return blob_digest(message)[:MARK_BYTES]


_EMPTY_MARK = mark_of(b"")


class SealedLine:
    """The encrypted connection to one peer in one attempt: AES-256-GCM with a key and a counter for each direction."""

    def __init__(self, trio: Trio, peer: int, attempt: int, nonces: Sequence[bytes]) -> None:
        self._agreement, self._attempt = trio.agreement, attempt
        self._out, self._in = (AESGCM(trio.key(peer, nonces, f"session frames {by}")) for by in (trio.place, peer))
        self.sealed = self._opened = self._rounds = 0
        self.sent: list[bytes] = []
        self.received: list[bytes] = []
        """The digests (marks) of the complete messages that were sent and received, as far as a record holds them."""

    def mark_sent(self, message: bytes) -> None:
        """Begin a round with this message to the peer."""
        self._rounds += 1
        if self._rounds <= MARKED_ROUNDS_MAX:
            self.sent.append(mark_of(message))

    def mark_received(self, message: bytes) -> None:
        """Record the peer's message of the current round, and empty ones for the rounds in which it sent no frame.

        Only now is it certain that the peer has been through those rounds, so that its own record has them too.
        """
        self.received += [_EMPTY_MARK] * (min(self._rounds - 1, MARKED_ROUNDS_MAX) - len(self.received))
        if self._rounds <= MARKED_ROUNDS_MAX:
            self.received.append(mark_of(message))

    def seal(self, message: bytes, start: int) -> bytes:
        """Return the frame with the piece of `message` that begins at `start`. Past the end, that piece is empty."""
        kind = PIECE if start + PIECE_BYTES < len(message) else LAST_PIECE
        head, counter = HEAD.pack(self._agreement, kind, self._attempt, self.sealed), self.sealed.to_bytes(12)
        self.sealed += 1
        return head + self._out.encrypt(counter, memoryview(message)[start : start + PIECE_BYTES], head)

    def open(self, frame: bytes) -> tuple[bytes, bool]:
        """Decrypt the next piece. Return it and whether it ends its message. Raises BadSeal for any other frame."""
        head = frame[: HEAD.size]
        try:
            piece = self._in.decrypt(self._opened.to_bytes(12), memoryview(frame)[HEAD.size :], head)
        except InvalidTag:
            raise BadSeal(
                "in a job on secret shares, the frame was altered, or is not the next one of this attempt from the "
                "other provider",
                field="frame",
            ) from None
        self._opened += 1
        return piece, FrameHead(*HEAD.unpack(head)).kind != PIECE or len(piece) < PIECE_BYTES

    def record(self) -> LineRecord:
        return LineRecord(sent=b"".join(self.sent), received=b"".join(self.received))
