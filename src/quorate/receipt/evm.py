"""The bytes that QuorateReceipts.sol reads, and the check of its signatures without an EVM (docs/adr/0143)."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from importlib.resources import files

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.secp256k1 import is_evm_signature
from quorate.errors import BadCommitment, BadSignature
from quorate.model.evm import EvmReceipt, EvmSignature, EvmStatement
from quorate.model.units import JobId
from quorate.model.validators import ValidatorSet

CONTRACT_FILE = "QuorateReceipts.sol"
_CHECK, _REFUTE = bytes.fromhex("0f3f62c2"), bytes.fromhex("5f546dd5")
"""The selectors of the contract's two functions."""
_WORD = 32


def contract_source() -> str:
    return files("quorate.receipt").joinpath(CONTRACT_FILE).read_text(encoding="utf-8")


def evm_digest(network: bytes, job: bytes, statement: EvmStatement | None) -> bytes:
    """What a signer signs. Without a statement, it says that the job is refuted."""
    domain = b"quorate evm receipt 1" if statement else b"quorate evm refutation 1"
    return sha256(domain.ljust(_WORD, b"\0") + network + _subject(job, statement)).digest()


def constructor_of(network: bytes, signers: ValidatorSet) -> bytes:
    seats = b"".join(seat.evm + _words(seat.power) for seat in signers.seats)
    return network + _words(2 * _WORD, len(signers.seats)) + seats


def calldata_of(job: bytes, statement: EvmStatement | None, signatures: bytes) -> bytes:
    subject, padding = _subject(job, statement), bytes(-len(signatures) % _WORD)
    selector = _CHECK if statement else _REFUTE
    return selector + subject + _words(len(subject) + _WORD, len(signatures)) + signatures + padding


def is_of_seat(signers: ValidatorSet, digest: bytes, signed: EvmSignature) -> bool:
    keys = (seat.evm for seat in signers.seats if seat.account == signed.account)
    return any(is_evm_signature(key, digest, signed.signature) for key in keys)


def evm_receipt_of(
    history: ValidatorHistory,
    job: JobId,
    statement: EvmStatement | None,
    stdout: bytes,
    signatures: Sequence[EvmSignature],
) -> EvmReceipt:
    """Raises PeerError unless a contract for the newest signers would accept these signatures and this output."""
    signers, digest = history.newest, evm_digest(history.network, job, statement)
    if not signers.carried_by({one.account for one in signatures if is_of_seat(signers, digest, one)}):
        raise BadSignature("too few are valid", field="signatures", limit="more than two thirds of the power")
    if (statement.output if statement else sha256().digest()) != sha256(stdout).digest():
        raise BadCommitment("not the output that was signed", field="stdout")
    return EvmReceipt(
        network=history.network,
        job=job,
        statement=statement,
        stdout=stdout,
        signatures=tuple(signatures),
        handovers=tuple(history.handovers),
        constructor=constructor_of(history.network, signers),
        calldata=calldata_of(job, statement, b"".join(one.signature for one in signatures)),
    )


def _subject(job: bytes, said: EvmStatement | None) -> bytes:
    """The first argument of `check`, or of `refute`."""
    if said is None:
        return job
    digests = job + said.program + said.task + said.result + said.output
    return digests + _words(said.agreed, said.height, said.disputable_until_s)


def _words(*numbers: int) -> bytes:
    return b"".join(number.to_bytes(_WORD) for number in numbers)
