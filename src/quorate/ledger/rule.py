"""The input and output types of a ledger rule. The input is a transaction with a verified signer, the block, and a
function that checks quoted signatures."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, NamedTuple, Protocol, TypeAlias, TypeVar, cast

from quorate.errors import InvalidField
from quorate.ledger.ballots import Verify
from quorate.ledger.state import State
from quorate.ledger.status_codes import Refusal, Status
from quorate.model.demands import Proof
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId
from quorate.verify.method import Method
from quorate.verify.methods import method_of


class _OfOneNetwork(Protocol):
    network: Digest


class AuthenticatedTx(NamedTuple):
    """A transaction whose signature has been checked. `id` is the digest of its body, so that it stays the same
    transaction if it is signed again."""

    id: Digest
    signed: Signed
    value: Value

    @property
    def signer(self) -> NodeId:
        """The id of the account that signed the transaction."""
        return NodeId(self.signed.signer)

    @property
    def network(self) -> Digest:
        """The id of the network that the transaction is meant for. Every type of transaction has this field."""
        return cast(_OfOneNetwork, self.value).network


ProofCheck: TypeAlias = Callable[[], bool]
"""Verifies the proof in one transaction. It is slow, reads no state, and has the same result on every machine."""
Judge: TypeAlias = Callable[[Digest, ProofCheck], bool]


def verify_at_once(key: Digest, check: ProofCheck) -> bool:
    """Return whether the proof in the transaction with the id `key` is valid."""
    return check()


class BlockContext(NamedTuple):
    """The block of a transaction. `entropy32` was drawn when the block was made, so nobody knew it before. `offenders`
    are validators against which there is new evidence. `judge` returns whether the proof in a transaction is valid; it
    is replaceable so that a node can verify proofs in advance."""

    height: int
    time_ms: int
    entropy32: bytes
    offenders: tuple[NodeId, ...] = ()
    judge: Judge = verify_at_once


T = TypeVar("T", bound=Value)


class Incoming(NamedTuple, Generic[T]):
    """The input of a rule: one transaction and its block."""

    value: T
    id: Digest
    signer: NodeId
    block: BlockContext
    verify: Verify


class Done(NamedTuple):
    """The output of a rule that accepts a transaction: the new state, and the events to log."""

    state: State
    events: tuple[Value, ...] = ()


def require_proof_method(proof: Proof) -> Method:
    """Return the proof method that a transaction specifies. Raise Refusal if its parameters are invalid."""
    try:
        return method_of(proof)
    except InvalidField as error:
        raise Refusal(Status.MALFORMED, error.field) from None
