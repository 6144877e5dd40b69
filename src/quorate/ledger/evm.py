"""The statements that the ledger may sign for an EVM contract (docs/adr/evidence.md). They change no state.

Each is derived from the signing node's own ledger state; the client only supplies bytes whose digests are in it. The
state keeps a settled escrow for a day, and a dispute (in `cases`) for a day after its jury. Later, nothing is signed.
"""

from __future__ import annotations

from enum import StrEnum
from hashlib import sha256

from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.sealing import public_result_tag
from quorate.ledger.state import Escrow, State
from quorate.model.contracts.evm import EvmExhibit, EvmStatement, EvmTask
from quorate.model.job import Job, JobCore
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import JobId
from quorate.privacy.tiers import tier_of


class Unsigned(StrEnum):
    """The reasons why the ledger refuses to sign a statement."""

    PRIVATE = "private"
    ARRAY = "array"
    CALL = "call"
    FORGOTTEN = "forgotten"
    OPEN = "open"
    FAILED = "failed"
    REFUTED = "refuted"
    OTHER_BYTES = "other bytes"
    NOT_REFUTED = "not refuted"


def unfit_for_evm(core: JobCore) -> Unsigned | None:
    """Return why the ledger can never certify this job's result for an Ethereum (EVM) contract, or None if it can.
    Private jobs, contract calls and job arrays are excluded.
    """
    if tier_of(core).wraps_keys:
        return Unsigned.PRIVATE
    if core.call is not None:
        return Unsigned.CALL
    return Unsigned.ARRAY if core.is_array else None


def is_refuted(state: State, job: JobId) -> bool:
    """Return whether the ledger still records that a jury, by running the job again, overturned its result."""
    record = state.cases.get(job)
    return record is not None and record.refuted is not None


def build_evm_statement(state: State, now_ms: int, key: JobId, exhibit: EvmExhibit) -> EvmStatement | Unsigned:
    """Return the statement about the result of job `key` that the ledger may sign for an Ethereum (EVM) contract, or
    the reason why it may not.

    `exhibit` has the job and its result as the client supplied them. Both are checked against digests in the state.

    `now_ms` is in Unix milliseconds.
    """
    if is_refuted(state, key):
        return Unsigned.REFUTED
    taken = state.jobs.get(key)
    escrow = state.escrows.get(taken.agreement) if taken else None
    if escrow is None:
        return Unsigned.OPEN if taken and taken.agreement in state.undrawn else Unsigned.FORGOTTEN
    if max(now_ms, state.time_ms) > escrow.until_ms:
        return Unsigned.FORGOTTEN
    if JobId(body_digest("job", exhibit.job)) != key:
        return Unsigned.OTHER_BYTES
    job = decode(exhibit.job, Job)
    return unfit_for_evm(job.core) or _describe_paid_result(escrow, job, exhibit.result)


def _describe_paid_result(escrow: Escrow, job: Job, result: bytes) -> EvmStatement | Unsigned:
    """Return the statement that certifies the job's encoded `result` for an Ethereum (EVM) contract, if it is the
    successful result that the escrow paid for. Otherwise return the reason for not signing.
    """
    settlement = escrow.settlement
    vote = escrow.vote
    core = job.core
    if settlement is None:
        return Unsigned.OPEN
    if vote is None or vote.status != RunStatus.SUCCESS:
        return Unsigned.FAILED
    if public_result_tag(result) != vote.tag:
        return Unsigned.OTHER_BYTES
    return EvmStatement(
        program=core.program.digest,
        task=value_digest(EvmTask(core.program, core.arguments, job.input_digest)),
        result=public_result_tag(result),
        output=sha256(decode(result, Output).stdout).digest(),
        agreed=len({event.account for event in settlement.reputation if event.kind == "agreed"}),
        height=settlement.height,
        disputable_until_s=0 if escrow.beyond_juries else -(-escrow.until_ms // 1000),
    )
