"""The statements about a public job that the ledger signs for an EVM contract (docs/adr/evidence.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.program import Program
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, Job32, Node, Word
from quorate.model.validators import Handovers

EVM_RESULT_BYTES_MAX = MIB
_Shown = Annotated[bytes, msgspec.Meta(max_length=EVM_RESULT_BYTES_MAX)]
_Abi = Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]
_Signature = Annotated[bytes, msgspec.Meta(max_length=65)]


class EvmTask(Value, frozen=True, tag="evm_task"):
    """What a job computes, independent of its requester and time. `input` is the digest of the input, which for a
    script includes its source and its files."""

    program: Program
    arguments: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=4096)], ...], msgspec.Meta(max_length=64)]
    input: Hash


class EvmStatement(Part, frozen=True):
    """A statement that the block at `height` paid `agreed` members of a job for one `result`. `task` is the digest of
    the job's `EvmTask`. `output` is the SHA-256 of the result's standard output. The job can be disputed until
    `disputable_until_s`, which is 0 if no jury can judge such a job."""

    program: Hash
    task: Hash
    result: Hash
    output: Bytes32
    agreed: Count
    height: Count
    disputable_until_s: Count


class EvmExhibit(Part, frozen=True):
    """The bytes of a job and of its result, sent to the ledger because it stores only their digests."""

    job: _Shown
    result: _Shown


class AskEvmSignature(Value, frozen=True, tag="ask_evm_signature"):
    """A request to one of the ledger's signers to sign that `job` was paid for the result in `exhibit`. Without an
    exhibit, the request is to sign that a jury has refuted the job."""

    nonce: Bytes32
    job: Job32
    exhibit: EvmExhibit | None


class EvmSignatureGiven(Value, frozen=True, tag="evm_signature_given"):
    """One signer's response: its `signature`, or the reason for its `refusal`. A refutation has no `statement`."""

    nonce: Bytes32
    refusal: Word
    statement: EvmStatement | None
    signature: _Signature


class EvmSignature(Part, frozen=True):
    """An ECDSA signature (r, s and v) by the EVM key of the ledger signer `account`."""

    account: Node
    signature: _Signature


class EvmReceipt(Value, frozen=True, tag="evm_receipt"):
    """A `statement` about `job`, signed with more than two thirds of the signers' voting power. `handovers` prove who
    the signers are. `constructor` has the arguments to deploy a verifying contract for them, and `calldata` calls its
    `check`. Without a statement, this is a refutation: `calldata` calls `refute`, and `stdout` is empty."""

    size_max = 16 * MIB

    network: Hash
    job: Job32
    statement: EvmStatement | None
    stdout: _Shown
    signatures: Annotated[tuple[EvmSignature, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
    handovers: Handovers
    constructor: _Abi
    calldata: _Abi
