"""Decrypts and checks the result of a job of release 0.1.0. A copy counts only if its hash (tag) was voted on."""

from __future__ import annotations

from hmac import compare_digest
from typing import Literal

from quorate.client.keys.keyring import Keyring
from quorate.client.results.result import Result
from quorate.crypto.sealing import log_tag, open_from, public_log_tag, public_result_tag, result_tag
from quorate.crypto.wrapping import SealKey, WrapInfo, seal_key_digest, wrap_info
from quorate.errors import BadSeal, MissingKey, QuorateError, WorldError
from quorate.legacy.archive import JobArchive
from quorate.legacy.job_rows import JobRow, outcome_of
from quorate.legacy.stores import damaged
from quorate.legacy.values import ArrayOutcome, Output
from quorate.model.outcome import Outcome
from quorate.model.runs import output
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, NodeId
from quorate.privacy.tier import JobKeys

_Part = Literal["result", "log"]


class OldResult(Result):
    def __init__(self, outcome: Outcome, voted: bytes, elements: int) -> None:
        super().__init__(outcome, _convert_output(voted, elements))
        self._voted = voted

    def canonical(self) -> bytes:
        return self._voted


def _convert_output(voted: bytes, elements: int) -> output.Output | output.ArrayOutcome:
    if elements == 1:
        one = decode(voted, Output)
        return output.Output(one.status, one.exit_code, one.stdout, files=())
    ends = decode(voted, ArrayOutcome).outcomes
    return output.ArrayOutcome(
        tuple(output.ElementOutcome(it.status, it.exit_code, it.output, files=()) for it in ends)
    )


def result_of(archive: JobArchive, row: JobRow, keyring: Keyring) -> Result:
    """Return the job's result. If it cannot be decrypted, the error is raised when it is read, as for current jobs."""
    outcome = outcome_of(row)
    try:
        return OldResult(outcome, _read_voted_copy(archive, row, keyring, "result"), row.value.core.elements)
    except WorldError:
        raise
    except QuorateError as error:
        return Result(outcome, error)


def logs_of(archive: JobArchive, row: JobRow, keyring: Keyring) -> tuple[bytes, ...]:
    voted = _read_voted_copy(archive, row, keyring, "log")
    return decode(voted, output.ArrayLog).logs if row.value.core.is_array else (decode(voted, output.Log).stderr,)


def _read_voted_copy(archive: JobArchive, row: JobRow, keyring: Keyring, part: _Part) -> bytes:
    outcome = outcome_of(row)
    keys = keyring.old_keys(row.job_id) if row.value.private else None
    if row.value.private and keys is None:
        fix = "ask as the user who submitted it, or put its key file back from a copy"
        raise MissingKey(f"no key for job {row.job_id.hex()[:16]} under {keyring.folder}", field="key", fix=fix)
    for copy in outcome.delivered:
        blob = archive.blob(copy.result_digest if part == "result" else copy.log_digest)
        if blob is None:
            continue
        try:
            plain, tag = _open_copy(row, keys, part, copy.member, blob)
        except BadSeal:
            continue
        if compare_digest(tag, outcome.accepted.tag if part == "result" else outcome.accepted.log_tag):
            return plain
    raise damaged(f"job {row.job_id.hex()[:16]}", f"no copy of its {part} is the one that its members agreed on")


def _open_copy(row: JobRow, keys: JobKeys | None, part: _Part, member: NodeId, blob: bytes) -> tuple[bytes, bytes]:
    """Return the plaintext of a member's copy, and its tag."""
    if keys is None:
        return blob, (public_result_tag if part == "result" else public_log_tag)(blob)
    core = row.value.core
    bound = WrapInfo(
        network=core.network,
        job=Digest(row.job_id),
        agreement=row.agreement_id,
        sender=member,
        recipient=core.requester,
        key=seal_key_digest(core.result_key),
        role=part,
    )
    is_empty = part == "log" and not blob  # An empty log was never sealed.
    plain = encode(output.Log(b"")) if is_empty else open_from(SealKey(keys.result_seed), blob, wrap_info(bound))
    return plain, (result_tag if part == "result" else log_tag)(keys.out_key, row.job_id, row.agreement_id, plain)
