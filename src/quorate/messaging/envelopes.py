"""Packs outgoing statements into envelopes, and opens and verifies incoming ones (rule R8 of docs/spec/protocol.md).

Outgoing: one batch signature (a *stamp*) covers a Merkle tree with all statements from one turn of the node's event
loop. A statement for several receivers is a single leaf. Statements that no third party must verify are not signed
(`PLAIN`), because the connection authenticates their sender.

Incoming: the size is limited and decoding is strict. Each stamp is verified once, and each leaf by its Merkle path.
Public keys need no proof, because their digest is the signer's NodeId. The caller checks what a signer is authorised to
do. Anybody may relay a transaction, since it is signed. A ledger event needs a separate proof.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeAlias, TypeVar

from quorate.crypto.batch import draw_salts, sign_bodies
from quorate.crypto.digests import body_digest
from quorate.crypto.signing import Identity, node_id
from quorate.errors import BadSignature
from quorate.ledger.transactions import TRANSACTIONS
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.blob_pieces import join_pieces, split_blobs
from quorate.messaging.evidence_verifier import Directory, EvidenceVerifier
from quorate.messaging.registry import PLAIN
from quorate.model.assignment import Brief
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import BATCH_MAX, Signature, Stamp
from quorate.model.signing.signed_statements import Envelope, Hello, Leaf, Plain, Signed, quoted
from quorate.model.transaction import Register
from quorate.model.units import Digest, NodeId

LEAVES_MAX = 4_000
ENVELOPE_BYTES_AIM = 512 << 10
"""The approximate size of a full envelope: large enough that many statements share a stamp, small enough not to block
the connection."""
LEAF_OVERHEAD_BYTES = 700
PLAIN_OVERHEAD_BYTES = 64
_KEYS = type_tag(KeyBundle)  # the tag of a message with a signer's public keys
EncodedValue: TypeAlias = tuple[str, Digest, bytes]


class Message(NamedTuple):
    """An incoming statement, with its signed form if any. Only a transaction's signer may differ from `sender`."""

    sender: NodeId
    type_tag: str
    body: bytes
    signed: Signed | None = None

    @property
    def evidence(self) -> Signed:
        """The signed form. Raises BadSignature if the statement was not signed."""
        if self.signed is None:
            raise BadSignature("a statement from another node is not signed", field="signature")
        return self.signed


class Outgoing(NamedTuple):
    """An outgoing message. `body` is set if the value is already encoded. `signed` is set if it is already signed, by
    anybody; its stamp is then in `BatchSignatures`."""

    to: NodeId
    value: Value
    body: bytes = b""
    signed: Signed | None = None


class OpenedEnvelope(NamedTuple):
    """An opened envelope. Inline blobs are not signed, because their digests identify them."""

    messages: list[Message]
    inline_blobs: tuple[bytes, ...]


def body_of(value: Value) -> EncodedValue:
    name, body = type_tag(value), encode(value)
    return name, body_digest(name, body), body


def evidence_among(values: Iterable[Value]) -> dict[int, Value]:
    """Return the values that need a signature, keyed by their `id()`."""
    return {id(value): value for value in values if type_tag(value) not in PLAIN}


class EnvelopeCodec(EvidenceVerifier):
    """Builds envelopes that are signed by one identity, and opens the envelopes of one network."""

    def __init__(
        self,
        identity: Identity,
        network: Digest,
        directory: Directory,
        stamps: BatchSignatures,
        draw: Callable[[int], bytes],
    ) -> None:
        super().__init__(network, directory, stamps)
        self.identity = identity
        self._draw = draw

    def sign(self, values: Sequence[Value]) -> list[Signed]:
        """Sign `values` with as few stamps as possible. Each signed value can be verified on its own."""
        return self.keep_stamps(self.signing([body_of(value) for value in values])())

    def signing(self, bodies: Sequence[EncodedValue]) -> Callable[[], list[tuple[list[Signed], Stamp]]]:
        """Return a function that signs `bodies` and is safe to run in any thread. Pass its result to `keep_stamps`."""
        parts = [bodies[start : start + BATCH_MAX] for start in range(0, len(bodies), BATCH_MAX)]
        salted = [(part, draw_salts(self._draw, len(part))) for part in parts]
        return lambda: [sign_bodies(self.identity, self.network, part, salts) for part, salts in salted]

    def keep_stamps(self, batches: Sequence[tuple[list[Signed], Stamp]]) -> list[Signed]:
        for _, stamp in batches:
            self.stamps.add_own(stamp)
        return [signed for batch, _ in batches for signed in batch]

    def sign_evidence(self, values: Iterable[Value]) -> dict[int, Signed]:
        """Sign those of `values` that need a signature in one batch, and return them keyed by their `id()`."""
        distinct = evidence_among(values)
        return dict(zip(distinct, self.sign(tuple(distinct.values())), strict=True))

    def seal(
        self,
        messages: Iterable[Outgoing],
        signed: Mapping[int, Signed],
        inline_blobs: Mapping[NodeId, Sequence[bytes]] | None = None,
    ) -> list[tuple[NodeId, bytes]]:
        """Return (receiver, encoded envelope) pairs for `messages`. `signed` is their result from `sign_evidence`.

        Messages that were signed earlier need a separate envelope for each stamp. Inline blobs go with their receiver's
        first messages, or in envelopes before those if they do not fit into one.
        """
        unsigned: dict[int, Plain] = {}
        groups: dict[tuple[NodeId, bytes], list[_OutgoingItem]] = {}
        for peer, value, body, before in messages:
            key = id(value)
            if before is None and key not in signed and key not in unsigned:
                unsigned[key] = Plain(noun=type_tag(value), body=body or encode(value))
            item = _OutgoingItem(value, unsigned.get(key), before or signed.get(key))
            groups.setdefault((peer, before.stamp if before else b""), []).append(item)
        envelopes, last_blobs = [], dict[NodeId, list[bytes]]()
        for peer in dict.fromkeys(peer for peer, _ in groups):
            if inline_blobs and inline_blobs.get(peer):
                *earlier, last_blobs[peer] = _in_parts(inline_blobs[peer], len)
                envelopes += [(peer, self._envelope((), blobs)) for blobs in earlier]
        for (peer, _), messages_of_one_stamp in groups.items():
            for part in _in_parts(messages_of_one_stamp, _OutgoingItem.size):
                envelopes.append((peer, self._envelope(part, last_blobs.pop(peer, ()))))
        return envelopes

    def _envelope(self, items: Sequence[_OutgoingItem], blobs: Sequence[bytes]) -> bytes:
        signed = [item.signed for item in items if item.signed is not None]
        leaves = tuple(
            Leaf(noun=item.noun, body=item.body, index=item.index, salt=item.salt, path=item.path) for item in signed
        )
        evidence = [item for one in items for item in quoted(one.value)]
        plain = (*self._requesters_keys(items), *(item.plain for item in items if item.plain is not None))
        return encode(
            Envelope(
                stamp=self.stamps.get(signed[0].stamp) if signed else None,
                plain=plain,
                leaves=leaves,
                stamps=self.stamps.known_of(evidence),
                parcels=tuple(split_blobs(blobs)),
            )
        )

    def _requesters_keys(self, items: Sequence[_OutgoingItem]) -> Iterator[Plain]:
        """Yield the public keys of each job's requester that a provider may not know. They accompany the job's `Brief`,
        the message with which a member checks its assignment."""
        for signer in dict.fromkeys(one.value.job.signer for one in items if isinstance(one.value, Brief)):
            if not self.directory.is_known_to_all(signer) and signer in self.directory:
                yield Plain(noun=_KEYS, body=encode(self.directory[signer]))

    def open(self, sender: NodeId, message: bytes) -> OpenedEnvelope:
        """Decode and verify an envelope from `sender`, whom the connection has authenticated.

        If this raises MalformedBytes or BadSignature, discard the whole envelope.
        """
        envelope = decode(message, Envelope)
        self.stamps.add_unverified(envelope.stamps, sender)
        messages = [self._open_plain(sender, plain) for plain in envelope.plain if plain.noun != _KEYS]
        for keys in [plain for plain in envelope.plain if plain.noun == _KEYS][: len(envelope.stamps)]:
            self.directory.add(decode(keys.body, KeyBundle))
        if envelope.stamp is not None:
            messages.extend(self._open_signed(sender, envelope.stamp, envelope.leaves))
        elif envelope.leaves:
            raise BadSignature(
                "a message from another node has signed statements but no batch signature to verify them with",
                field="stamp",
            )
        return OpenedEnvelope(messages, tuple(join_pieces(envelope.parcels)))

    def _open_plain(self, sender: NodeId, plain: Plain) -> Message:
        if plain.noun not in PLAIN:
            raise BadSignature(
                f"a message from another node contains a {plain.noun} that is not signed", field="signature"
            )
        if plain.noun == "hello" and sender not in self.directory:
            # A sender's first envelope carries its public keys, which are authentic if their digest is its NodeId.
            bundle = decode(plain.body, Hello).bundle
            if node_id(bundle) != sender:
                raise BadSignature(
                    "the public keys in a message from another node are not those of its sender", field="sender"
                )
            self.directory.add(bundle)
        return Message(sender, plain.noun, plain.body)

    def _open_signed(self, sender: NodeId, stamp: Stamp, leaves: Iterable[Leaf]) -> Iterator[Message]:
        leaves = tuple(leaves)
        if stamp.signer != sender and any(leaf.noun not in TRANSACTIONS for leaf in leaves):
            raise BadSignature(
                "a message from another node was signed by someone other than its sender", field="signer"
            )
        if stamp.signer not in self.directory:
            self._learn_signer(stamp.signer, leaves)
        self._verifier.check_stamp(stamp)
        key = self.stamps.add(stamp, sender)
        for leaf in leaves:
            signature = Signature(stamp=stamp, index=leaf.index, salt=leaf.salt, path=leaf.path)
            self._verifier.check(signature, leaf.noun, body_digest(leaf.noun, leaf.body))
            signed = Signed(
                noun=leaf.noun,
                body=leaf.body,
                signer=stamp.signer,
                stamp=key,
                index=leaf.index,
                salt=leaf.salt,
                path=leaf.path,
            )
            yield Message(sender, leaf.noun, leaf.body, signed)

    def _learn_signer(self, signer: NodeId, leaves: Iterable[Leaf]) -> None:
        """Add the public keys of an unknown signer to the directory, if `leaves` contain its registration."""
        for leaf in leaves:
            if leaf.noun == "register":
                bundle = decode(leaf.body, Register).bundle
                if node_id(bundle) == signer:
                    self.directory.add(bundle)


class _OutgoingItem(NamedTuple):
    """One outgoing message, plain or signed."""

    value: Value
    plain: Plain | None
    signed: Signed | None

    def size(self) -> int:
        if self.plain is not None:
            return len(self.plain.body) + PLAIN_OVERHEAD_BYTES
        assert self.signed is not None
        return len(self.signed.body) + LEAF_OVERHEAD_BYTES


Item = TypeVar("Item")


def _in_parts(items: Sequence[Item], size: Callable[[Item], int]) -> Iterator[list[Item]]:
    """Split `items`, in order, into groups that each fit one envelope."""
    part: list[Item] = []
    total = 0
    for item in items:
        if part and (total + size(item) > ENVELOPE_BYTES_AIM or len(part) == LEAVES_MAX):
            yield part
            part, total = [], 0
        part.append(item)
        total += size(item)
    if part:
        yield part
