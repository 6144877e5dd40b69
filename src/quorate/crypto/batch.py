"""Signs many values with one signature, and verifies them at the cost of one (protocol R8).

The leaves of a batch are salted digests of (type tag, body digest). Their signed Merkle root is called a stamp. A
verifier caches the stamps that it has verified, so that each further leaf costs only a few hashes. The cache key is the
whole stamp with its signature, so an altered stamp is verified again and rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from cachetools import FIFOCache, LRUCache

from quorate.crypto import merkle
from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.crypto.signing import Identity, verify
from quorate.errors import BadSignature, InvalidField
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import BATCH_MAX, SALT_BYTES, Signature, Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId

STAMP_DOMAIN = "stamp"
REMEMBERED_STAMPS_MAX = 512
REMEMBERED_TREES_MAX = 64


def leaf_digest(salt: bytes, type_tag: str, body: Digest) -> Digest:
    """Return a value's leaf. Two different leaves of one signer for the same protocol step prove equivocation."""
    return digest("leaf", salt, type_tag.encode(), body)


def draw_salts(draw: Callable[[int], bytes], count: int) -> list[bytes]:
    """Return random salts for `count` leaves, with a single call of the random source `draw`."""
    entropy = draw(SALT_BYTES * count)
    return [entropy[at : at + SALT_BYTES] for at in range(0, len(entropy), SALT_BYTES)]


def sign_batch(
    identity: Identity, network: Digest, leaves: Sequence[tuple[str, Digest]], salts: Sequence[bytes]
) -> list[Signature]:
    """Sign all `leaves` (type tag, body digest) at once, and return their signatures. Use fresh, random `salts`."""
    if not 1 <= len(leaves) <= BATCH_MAX:
        raise InvalidField(
            f"a batch signature cannot cover {len(leaves)} leaves (the messages that are signed together)",
            field="batch",
            limit=f"1 to {BATCH_MAX}",
        )
    if len(salts) != len(leaves) or any(len(salt) != SALT_BYTES for salt in salts):
        raise InvalidField("a batch signature needs one salt per leaf", field="salts", limit=f"{SALT_BYTES} bytes each")
    tree = merkle.levels([leaf_digest(salt, *leaf) for salt, leaf in zip(salts, leaves, strict=True)])
    stamp = _stamp(identity, network, len(leaves), tree[-1][0])
    return [
        Signature(stamp=stamp, index=index, salt=salt, path=merkle.path(tree, index))
        for index, salt in enumerate(salts)
    ]


def sign_bodies(
    identity: Identity, network: Digest, bodies: Sequence[tuple[str, Digest, bytes]], salts: Sequence[bytes]
) -> tuple[list[Signed], Stamp]:
    """Sign `bodies` (type tag, digest, encoded value) at once. Return the signed values in order, and their stamp."""
    signatures = sign_batch(identity, network, [(type_tag, key) for type_tag, key, _ in bodies], salts)
    stamp = signatures[0].stamp
    name = value_digest(stamp)
    signed = [
        Signed(
            noun=type_tag,
            body=body,
            signer=identity.node_id,
            stamp=name,
            index=signature.index,
            salt=signature.salt,
            path=signature.path,
        )
        for (type_tag, _, body), signature in zip(bodies, signatures, strict=True)
    ]
    return signed, stamp


def _stamp(identity: Identity, network: Digest, size: int, root: Digest) -> Stamp:
    return Stamp(
        network=network,
        signer=identity.node_id,
        suite=identity.bundle.suite,
        size=size,
        root=root,
        signature=identity.sign(STAMP_DOMAIN, network, _size_and_root(size, root)),
    )


def _size_and_root(size: int, root: Digest) -> Digest:
    """Return the digest that a stamp signs. The signature also covers the domain, network, suite and signer."""
    return digest(STAMP_DOMAIN, size.to_bytes(8, "big"), root)


class Verifier:
    """Verifies signatures on one network, with the current keys of each signer in `bundles`. It is not thread-safe.

    Once a signer is removed or changes its keys, its old signatures are rejected, even if their stamp is cached.
    """

    def __init__(self, bundles: Mapping[NodeId, KeyBundle], network: Digest) -> None:
        self._bundles = bundles
        self._network = network
        self._verified: LRUCache[Stamp, KeyBundle] = LRUCache(REMEMBERED_STAMPS_MAX)
        self._nodes: FIFOCache[Stamp, merkle.KnownNodes] = FIFOCache(REMEMBERED_TREES_MAX)

    def check(self, signature: Signature, type_tag: str, body: Digest) -> None:
        """Raise BadSignature, naming the field, unless `signature` covers `body` as a `type_tag` on this network."""
        stamp = signature.stamp
        bundle = self._bundle(stamp)
        leaf = leaf_digest(signature.salt, type_tag, body)
        self._check_stamp(stamp, bundle)
        merkle.verify_known(self._nodes_of(stamp), leaf, signature.index, stamp.size, signature.path)

    def check_signed(self, signed: Signed, stamp: Stamp) -> None:
        """Verify a stored statement with its stamp. Raises BadSignature."""
        if stamp.signer != signed.signer:
            raise BadSignature(
                "the batch signature is another signer's, not that of the account which the message names as its "
                "signer",
                field="signer",
            )
        if signed.index >= stamp.size:
            raise BadSignature(f"leaf {signed.index} of {stamp.size} is outside the signed batch", field="index")
        signature = Signature(stamp=stamp, index=signed.index, salt=signed.salt, path=signed.path)
        self.check(signature, signed.noun, body_digest(signed.noun, signed.body))

    def check_stamp(self, stamp: Stamp) -> None:
        """Verify only the signature of a stamp. Raises BadSignature."""
        self._check_stamp(stamp, self._bundle(stamp))

    def _nodes_of(self, stamp: Stamp) -> merkle.KnownNodes:
        """Return the cache of verified nodes in the stamp's tree, which saves hashing for later leaves of the batch."""
        nodes = self._nodes.get(stamp)
        if nodes is None:
            nodes = self._nodes[stamp] = {merkle.top(stamp.size): stamp.root}
        return nodes

    def _bundle(self, stamp: Stamp) -> KeyBundle:
        if stamp.network != self._network:
            raise BadSignature("the signature was made for another network", field="network")
        bundle = self._bundles.get(stamp.signer)
        if bundle is None:
            raise BadSignature("the signature is from an account that is not a known signer", field="signer")
        if stamp.suite != bundle.suite:
            raise BadSignature(
                f"the signer's keys are {bundle.suite}, but the batch signature specifies {stamp.suite}", field="suite"
            )
        return bundle

    def _check_stamp(self, stamp: Stamp, bundle: KeyBundle) -> None:
        if self._verified.get(stamp) == bundle:
            return
        verify(
            stamp.signer, bundle, STAMP_DOMAIN, self._network, _size_and_root(stamp.size, stamp.root), stamp.signature
        )
        self._verified[stamp] = bundle
