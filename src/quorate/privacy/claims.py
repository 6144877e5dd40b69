"""Builds the body of a provider's claim from the outcome of its run. Every privacy tier uses this code."""

from __future__ import annotations

from contextlib import suppress

from msgspec.structs import replace

from quorate.crypto.digests import blob_digest
from quorate.crypto.segment_links import tag_input
from quorate.errors import MalformedBytes, TooLarge
from quorate.execute.engine import DividedExecution, Execution
from quorate.model.claim import BY_PROCESSOR_TIME, ClaimBody, SegmentLink, Vote
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.output import ArrayLog, ArrayOutcome, ElementOutcome, Log, Output
from quorate.model.runs.segments import asks_for_next, next_input
from quorate.model.runs.trap import NO_MATCH
from quorate.model.runs.workspace import RunInput, files_bytes
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest, Fuel

FUEL_BUCKET_MIN = 1024
MEMORY_BUCKET_MIN = 1 << 20


def bucket(amount: int, minimum: int) -> int:
    """Return `amount` rounded up to a power of two that is at least `minimum`. Zero stays zero.

    The exact resource usage of a private run would reveal something about its data (protocol R15).
    """
    return max(minimum, 1 << max(0, amount - 1).bit_length()) if amount else 0


def fine_bucket(amount: int) -> int:
    """Return `amount` rounded up to one of eight steps between two powers of two, so by at most an eighth."""
    step = max(1, bucket(amount, 1) // 16)
    return -(-amount // step) * step


def plain_outcome(execution: Execution) -> tuple[bytes, bytes]:
    """Return the canonical, unencrypted encodings of a run's output and log. Members vote on hashes (tags) of these.

    For an array job whose elements have all ended, each encoding contains all elements.
    """
    if execution.ends:
        ends = execution.ends
        outcomes = tuple(ElementOutcome(str(end.status), end.exit_code, end.output, end.files) for end in ends)
        return encode(ArrayOutcome(outcomes=outcomes)), encode(ArrayLog(logs=tuple(end.log for end in ends)))
    return encode(build_output(execution)), encode(Log(stderr=execution.log))


def build_output(execution: Execution) -> Output:
    """Return the output of a single run."""
    output = Output(
        status=str(execution.status),
        exit_code=execution.exit_code,
        stdout=execution.output,
        files=execution.files,
        removed=execution.removed,
        symlinks=execution.symlinks,
    )
    if isinstance(execution, DividedExecution):
        status = NO_MATCH if execution.unmatched else output.status
        output = replace(output, status=status, vote_on=execution.vote_on, unmatched=execution.unmatched)
    return output


def build_link(given: RunInput, execution: Execution, state: DataSet | None) -> SegmentLink:
    """Return the link in the vote on a segment with the input `given`. `state` has the large files of its result."""
    assert given.workspace.segment is not None
    following = b""
    if asks_for_next(given.workspace.segment, execution.status, execution.exit_code):
        # All members get the same error, and so does the client, which can show it to the user.
        with suppress(TooLarge, MalformedBytes):
            following = tag_input(next_input(given, build_output(execution), state))
    return SegmentLink(start=tag_input(given), next=following)


def encode_unchecked(execution: Execution) -> bytes:
    """Return what a member sends in place of the log if the vote is on named files, or else empty bytes. The claim has
    its digest, but the vote has the tag of an empty log."""
    return encode(execution.unchecked) if isinstance(execution, DividedExecution) else b""


def claim(
    execution: Execution, tags: tuple[Digest, Digest], blobs: tuple[bytes, bytes], *, has_fine_time: bool = False
) -> ClaimBody:
    """Return the body of the claim about `execution`. `tags` and `blobs` are pairs, for the result and for the log."""
    vote = Vote(
        status=str(execution.status),
        tag=tags[0],
        log_tag=tags[1],
        fuel_bucket=Fuel(bucket(execution.fuel_used, FUEL_BUCKET_MIN)) if execution.counts_fuel else BY_PROCESSOR_TIME,
    )
    return ClaimBody(
        vote=vote,
        result_digest=blob_digest(blobs[0]),
        result_bytes=len(blobs[0]),
        log_digest=blob_digest(blobs[1]),
        log_bytes=len(blobs[1]),
        memory_bucket_bytes=bucket(execution.memory_peak_bytes, MEMORY_BUCKET_MIN),
        cpu_bucket_ms=fine_bucket(execution.cpu_ms) if has_fine_time else bucket(execution.cpu_ms, 1),
        seconds=-(-execution.metered_ms // 1000),
        in_bucket_bytes=bucket(execution.in_bytes, 1),
        out_bucket_bytes=bucket(len(execution.output) + files_bytes(execution.files) + len(execution.log), 1),
        isolation=execution.layers,
        evidence=b"",
    )
