"""Verifies the signatures of the transactions in a block that another node produced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorate.crypto.batch import Verifier
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import node_id
from quorate.errors import BadSignature
from quorate.ledger.state import State
from quorate.model.serialization.codec import decode
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Register
from quorate.model.units import Digest, NodeId


class Signers:
    """Verifies transactions of one network, with the keys that each signer has at the start of the block. A
    registration is verified with the keys that it contains."""

    def __init__(self, network: Digest) -> None:
        self._keys: dict[NodeId, KeyBundle] = {}
        self._verifier = Verifier(self._keys, network)

    def check(self, before: State, transactions: Iterable[Signed], stamps: Iterable[Stamp]) -> None:
        """Raise BadSignature for the first transaction with an invalid signature.

        `before` is the state at the start of the block, and `stamps` are the batch signatures of the transactions.
        """
        self._keys.clear()  # not kept between blocks, because anybody can supply keys in a registration
        stamps_by_digest = {value_digest(stamp): stamp for stamp in stamps}
        ledger = {node_id(bundle): bundle for bundle in before.genesis.ledger}
        new_keys: dict[NodeId, KeyBundle] = {}
        for signed in transactions:
            if signed.noun == "register":
                value = decode(signed.body, Register)
                new_keys |= {node_id(bundle): bundle for bundle in (value.bundle, value.user) if bundle}
            signer = NodeId(signed.signer)
            keys = before.bundle(signer) or ledger.get(signer) or new_keys.get(signer)
            if keys is None:
                raise BadSignature("the transaction's signer is not registered on the ledger", field="signer")
            self._keys[signer] = keys
            if signed.stamp not in stamps_by_digest:
                raise BadSignature(
                    "a ledger transaction cannot be verified, because the batch signature that covers it is missing",
                    field="stamp",
                    fix="request the complete stored block",
                )
            self._verifier.check_signed(signed, stamps_by_digest[Digest(signed.stamp)])

    def check_quoted(self, before: State, stamps: Mapping[bytes, Stamp], signed: Signed) -> None:
        """Raise BadSignature unless a registered account has signed this statement, which a transaction quotes.

        `before` is the state at the start of the block, and `stamps` has the batch signatures by digest.
        """
        keys = before.bundle(signed.signer)
        stamp = stamps.get(signed.stamp)
        if keys is None:
            raise BadSignature("the signer is not registered on the ledger", field="signer")
        if stamp is None:
            raise BadSignature(
                "a ledger transaction quotes a signed statement, but the batch signature that covers the statement is "
                "missing",
                field="stamp",
            )
        self._keys[signed.signer] = keys
        self._verifier.check_signed(signed, stamp)
