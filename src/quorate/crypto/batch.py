"""Signs many values with one signature, and verifies them at the cost of one (protocol R8).

The leaves of a batch are salted digests of (type tag, body digest); their Merkle root is signed once as a stamp. A
verifier remembers the stamps that it has verified, so that each further leaf costs only a few hashes. It remembers the
whole stamp with its signature, so an altered stamp is verified again and refused.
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
    """The leaf of one value. Two different leaves of one signer for one place in the protocol are equivocation."""
    return digest("leaf", salt, type_tag.encode(), body)


def draw_salts(draw: Callable[[int], bytes], count: int) -> list[bytes]:
    """Random salts for `count` leaves. `draw` is called once and returns as many random bytes as it is asked for."""
    entropy = draw(SALT_BYTES * count)
    return [entropy[at : at + SALT_BYTES] for at in range(0, len(entropy), SALT_BYTES)]


def sign_batch(
    identity: Identity, network: Digest, leaves: Sequence[tuple[str, Digest]], salts: Sequence[bytes]
) -> list[Signature]:
    """Signs all `leaves` (type tag and body digest) at once. Returns a Signature for each, in order. `salts` has 16 new
    random bytes for each leaf."""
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
    """Signs encoded values at once. Each of `bodies` is a type tag, the digest and the bytes. Returns the signed
    statements in the same order, and the stamp that they share."""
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
    """The content that a stamp signs. Every signature also covers domain, network, suite and signer."""
    return digest(STAMP_DOMAIN, size.to_bytes(8, "big"), root)


class Verifier:
    """Checks signatures on one network, with the present keys of each signer in `bundles`. If a signer is removed or
    gets other keys, its signatures are refused from then on, even under a stamp that was verified before. Not
    thread-safe."""

    def __init__(self, bundles: Mapping[NodeId, KeyBundle], network: Digest) -> None:
        self._bundles = bundles
        self._network = network
        self._verified: LRUCache[Stamp, KeyBundle] = LRUCache(REMEMBERED_STAMPS_MAX)
        self._nodes: FIFOCache[Stamp, merkle.KnownNodes] = FIFOCache(REMEMBERED_TREES_MAX)

    def check(self, signature: Signature, type_tag: str, body: Digest) -> None:
        """Raises BadSignature unless the signer has signed `body` as a `type_tag` of this network. The field of the
        error names the part that fails."""
        stamp = signature.stamp
        bundle = self._bundle(stamp)
        leaf = leaf_digest(signature.salt, type_tag, body)
        self._check_stamp(stamp, bundle)
        merkle.verify_known(self._nodes_of(stamp), leaf, signature.index, stamp.size, signature.path)

    def check_signed(self, signed: Signed, stamp: Stamp) -> None:
        """Like `check`, for a stored statement and its stamp."""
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
        """Like `check`, for a stamp alone."""
        self._check_stamp(stamp, self._bundle(stamp))

    def _nodes_of(self, stamp: Stamp) -> merkle.KnownNodes:
        """The known nodes of the stamp's tree. Leaves of a batch are mostly checked together, and most nodes then only
        need a comparison."""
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
