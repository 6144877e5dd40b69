"""Encrypts messages between two nodes without trusting a relay or a certificate (docs/adr/networks.md).

Each direction has its own key, which the writer obtains from the reader:

1. The writer sends a key request (an "ask") with a new X-Wing public key (ML-KEM-768 and X25519).
2. The reader responds with a "grant": a serial number and its key, encrypted to that public key.
3. The writer sends each message under ChaCha20-Poly1305, with the serial number and a counter.

Requests and grants are signed by their sender, for this network and receiver. Only the grant for the current request
can be decrypted, so an old grant is useless. The reader derives each key from a secret of its process, so a replayed
request invalidates no key. Serial number and counter must increase, which prevents replays. No key is written to disk.
"""

from __future__ import annotations

import hmac
import struct
from collections.abc import Iterator
from functools import lru_cache
from itertools import count
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from quorate.crypto.digests import KEY_BYTES, digest
from quorate.crypto.signing import Identity, RandomBytes, node_id, verify
from quorate.crypto.wrapping import SealKey, unwrap, wrap
from quorate.errors import BadSeal, BadSignature
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import NodeId

ASK, GRANT, SEALED = b"a", b"g", b"s"
"""The first byte of each type of message."""
_SIZES = struct.Struct(">cHHH")  # a key exchange's header: its type, and the sizes of bundle, note and body
_HEAD = struct.Struct(">cQQ")  # an encrypted message's header: its type, the serial number and the counter
_NONCE = struct.Struct(">IQ")  # the channel and the counter
_GRANTED = struct.Struct(f">Q{KEY_BYTES}s")  # a grant's plaintext: the serial number and its key
_SIGNED_BYTES_MAX = 16 * 1024
_READERS_KEPT = 256  # the size of the cache of decryption ciphers
_DOMAIN = "pair key"


class _Writing(NamedTuple):
    serial: int
    cipher: ChaCha20Poly1305
    counter: Iterator[int]


class PairKeys:
    """The pairwise keys of one process. Its `note`, which holds any data for peers, such as its address, is sent with
    each request and grant. Bad input raises QuorateError."""

    def __init__(self, identity: Identity, network: bytes, note: bytes, draw: RandomBytes) -> None:
        self._identity, self._network, self.note, self._draw = identity, network, note, draw
        self._secret = draw(KEY_BYTES)
        self._serials = count(1)
        self._asked: dict[NodeId, tuple[SealKey, bytes]] = {}
        self._writing: dict[NodeId, _Writing] = {}
        self._read: dict[tuple[NodeId, int], tuple[int, int]] = {}
        self._reading = lru_cache(_READERS_KEPT)(lambda peer, serial: ChaCha20Poly1305(self._key(peer, serial)))

    def ask(self, peer: NodeId) -> bytes:
        """Return the key request for `peer`. It is reused until a grant is accepted, so a late grant still fits."""
        if peer not in self._asked:
            key = SealKey.generate(self._draw)
            self._asked[peer] = key, self._signed(ASK, peer, key.public)
        return self._asked[peer][1]

    def grant(self, peer: NodeId, request: bytes) -> tuple[bytes, bytes]:
        """Return the grant for a key request, and the peer's note, which may be stale if the request is a replay."""
        public, note = self._verified(ASK, peer, request)
        serial = next(self._serials)
        granted = _GRANTED.pack(serial, self._key(peer, serial))
        return self._signed(GRANT, peer, wrap(public, granted, self._use(peer, self._identity.node_id))), note

    def accept(self, peer: NodeId, grant: bytes) -> bytes:
        """Store the granted key for writing to `peer`, and return the peer's current note."""
        if peer not in self._asked:
            raise BadSeal(
                "the peer sent a key, but nobody asked for it: this node has no key exchange open with that node",
                field="grant",
            )
        wrapped, note = self._verified(GRANT, peer, grant)
        granted = unwrap(self._asked[peer][0], wrapped, self._use(self._identity.node_id, peer))
        if len(granted) != _GRANTED.size:
            raise BadSeal(
                "the peer's response contains no key of the right size for encrypting messages between the two nodes",
                field="grant",
            )
        serial, key = _GRANTED.unpack(granted)
        del self._asked[peer]
        self._writing[peer] = _Writing(serial, ChaCha20Poly1305(key), count())
        return note

    def seal(self, peer: NodeId, channel: int, message: bytes) -> bytes:
        """Encrypt a message, which needs an accepted grant. A `channel` is the number of a stream, within which
        messages must arrive in order."""
        serial, cipher, counter = self._writing[peer]
        number = next(counter)
        head = _HEAD.pack(SEALED, serial, number)
        return head + cipher.encrypt(_NONCE.pack(channel, number), message, head)

    def open(self, peer: NodeId, channel: int, sealed: bytes) -> bytes:
        if len(sealed) < _HEAD.size:
            raise BadSeal("the encrypted message is too short", field="message")
        _, serial, number = _HEAD.unpack_from(sealed)
        if (serial, number) <= self._read.get((peer, channel), (0, 0)):
            raise BadSeal("the encrypted message is repeated or overtaken by a newer one", field="message")
        cipher, view = self._reading(peer, serial), memoryview(sealed)
        try:
            message = cipher.decrypt(_NONCE.pack(channel, number), view[_HEAD.size :], view[: _HEAD.size])
        except InvalidTag:
            raise BadSeal("the encrypted message is not from this peer, or was altered", field="message") from None
        self._read[peer, channel] = serial, number
        return message

    def _key(self, writer: NodeId, serial: int) -> bytes:
        return hmac.digest(self._secret, writer + serial.to_bytes(8, "big"), "sha256")

    def _use(self, writer: NodeId, reader: NodeId) -> bytes:
        return digest("pair key use", self._network, writer, reader)

    def _signed(self, kind: bytes, receiver: NodeId, body: bytes) -> bytes:
        parts = encode(self._identity.bundle), self.note, body
        text = _SIZES.pack(kind, *map(len, parts)) + b"".join(parts)
        return text + self._identity.sign(_DOMAIN, self._network, digest(_DOMAIN, receiver, text))

    def _verified(self, kind: bytes, peer: NodeId, data: bytes) -> tuple[bytes, bytes]:
        if not _SIZES.size <= len(data) <= _SIGNED_BYTES_MAX or data[:1] != kind:
            raise BadSignature("the key exchange message is malformed", field=_DOMAIN)
        _, bundle_bytes, note_bytes, body_bytes = _SIZES.unpack_from(data)
        note_at = _SIZES.size + bundle_bytes
        body_at = note_at + note_bytes
        end = body_at + body_bytes
        bundle = decode(data[_SIZES.size : note_at], KeyBundle)
        if node_id(bundle) != peer:
            raise BadSignature("the key exchange message has the keys of another node", field=_DOMAIN)
        verify(peer, bundle, _DOMAIN, self._network, digest(_DOMAIN, self._identity.node_id, data[:end]), data[end:])
        return data[body_at:end], data[note_at:body_at]
