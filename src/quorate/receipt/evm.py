"""Encodes receipts for the Ethereum contract QuorateReceipts.sol, and verifies them offline (docs/adr/evidence.md)."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from importlib.resources import files

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.secp256k1 import is_evm_signature
from quorate.errors import BadCommitment, BadSignature
from quorate.model.contracts.evm import EvmReceipt, EvmSignature, EvmStatement
from quorate.model.units import JobId
from quorate.model.validators import ValidatorSet

CONTRACT_FILE = "QuorateReceipts.sol"
_CHECK = bytes.fromhex("0f3f62c2")
_REFUTE = bytes.fromhex("5f546dd5")
"""The selectors of the contract's two functions."""
_WORD = 32  # the bytes in an EVM word


def contract_source() -> str:
    """Return the Solidity source of the contract that verifies receipts on an EVM chain."""
    return files("quorate.receipt").joinpath(CONTRACT_FILE).read_text(encoding="utf-8")


def evm_digest(network: bytes, job: bytes, statement: EvmStatement | None) -> bytes:
    """Return the SHA-256 digest that validators sign so that an Ethereum contract can verify a job's result.

    `network` and `job` are ids. `statement` describes the result; with None, the digest declares the result refuted.
    """
    domain = b"quorate evm receipt 1" if statement else b"quorate evm refutation 1"
    return sha256(domain.ljust(_WORD, b"\0") + network + _encode_subject(job, statement)).digest()


def encode_constructor_arguments(network: bytes, signers: ValidatorSet) -> bytes:
    """Return the ABI-encoded constructor arguments of the Ethereum contract that verifies receipts.

    `network` is the network id, and `signers` are the validators whose signatures the contract will accept.
    """
    validators = b"".join(validator.evm + _encode_words(validator.power) for validator in signers.seats)
    return network + _encode_words(2 * _WORD, len(signers.seats)) + validators


def encode_calldata(job: bytes, statement: EvmStatement | None, signatures: bytes) -> bytes:
    """Return the ABI-encoded call that submits a job's result to the Ethereum contract that verifies receipts.

    `job` is the job id, and `signatures` are those of the validators, concatenated. The call is to `check`, or to
    `refute` if `statement` is None.
    """
    subject = _encode_subject(job, statement)
    padding = bytes(-len(signatures) % _WORD)
    selector = _CHECK if statement else _REFUTE
    return selector + subject + _encode_words(len(subject) + _WORD, len(signatures)) + signatures + padding


def is_signed_by_validator(signers: ValidatorSet, digest: bytes, signed: EvmSignature) -> bool:
    """Return whether `signed` is a valid signature of `digest` by the EVM key of one of the `signers`."""
    keys = (validator.evm for validator in signers.seats if validator.account == signed.account)
    return any(is_evm_signature(key, digest, signed.signature) for key in keys)


def build_evm_receipt(
    history: ValidatorHistory,
    job: JobId,
    statement: EvmStatement | None,
    stdout: bytes,
    signatures: Sequence[EvmSignature],
) -> EvmReceipt:
    """Verify a job's result as the Ethereum contract for receipts would, and return a receipt with the call data.

    `statement` is what the validators signed about the result, or None if they declared it refuted. `stdout` is the
    job's output. Raises PeerError unless a contract for the newest validator set in `history` would accept them.
    """
    signers = history.newest
    digest = evm_digest(history.network, job, statement)
    if not signers.carried_by(
        {signed.account for signed in signatures if is_signed_by_validator(signers, digest, signed)}
    ):
        raise BadSignature(
            "too few validators have validly signed the receipt",
            field="signatures",
            limit="more than two thirds of the power",
        )
    if (statement.output if statement else sha256().digest()) != sha256(stdout).digest():
        raise BadCommitment("this output is not the one that the validators signed", field="stdout")
    return EvmReceipt(
        network=history.network,
        job=job,
        statement=statement,
        stdout=stdout,
        signatures=tuple(signatures),
        handovers=tuple(history.handovers),
        constructor=encode_constructor_arguments(history.network, signers),
        calldata=encode_calldata(job, statement, b"".join(signed.signature for signed in signatures)),
    )


def _encode_subject(job: bytes, statement: EvmStatement | None) -> bytes:
    """Return the job id and its result statement, ABI-encoded for the Ethereum contract that verifies receipts.

    Without a statement, as in a refutation, this is the id alone.
    """
    if statement is None:
        return job
    digests = job + statement.program + statement.task + statement.result + statement.output
    return digests + _encode_words(statement.agreed, statement.height, statement.disputable_until_s)


def _encode_words(*numbers: int) -> bytes:
    """Return the numbers as big-endian EVM words of 32 bytes."""
    return b"".join(number.to_bytes(_WORD) for number in numbers)
