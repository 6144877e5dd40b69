"""Writes and verifies the receipt of a chain, which is the list of its segments' ordinary receipts.

The file has one JSON document on each line, so only one receipt at a time is in memory. Nobody signs the list. Its
order and completeness follow from the links that the members voted on (docs/spec/chain-receipts.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Any

import msgspec

from quorate.errors import MalformedBytes, UnreadableFile
from quorate.model.job import JobCore
from quorate.model.outcome import Receipt
from quorate.model.runs.trap import RunStatus
from quorate.model.units import Digest, digest_named
from quorate.receipt.json_files import HEAD_BYTES
from quorate.receipt.newer_releases import refuse_newer_file
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require
from quorate.receipt.verify import (
    JSON_BYTES_MAX,
    Finding,
    ReceiptCheck,
    check,
    decode_file,
    encode_compact_json,
    format_simulated_prefix,
)

CHAIN_FORMAT = "quorate chain receipt 1"
_HEADER = msgspec.json.encode({"format": CHAIN_FORMAT})


class ChainCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on the receipt of a chain. It is true only if its `outcome` is "valid" and no segment is unchecked.

    Attributes:
        outcome: "valid", "valid_simulated", "unauthenticated" or "invalid". An unfinished chain is at best
            "unauthenticated", because its receipt cannot be told from one whose last segments were cut off.
        line: The summary, in one line.
        invalid_segment: The number of the first segment that is invalid or out of place, or 0.
        jobs: The ids of the segments' jobs, in order.
        finished: Whether the last segment has asked for no further segment.
        status: How the last segment ended, such as `success` or `out_of_fuel`.
        unchecked_from: The number of the first segment on which no two providers agreed, or 0. Its result and all later
            ones are unchecked.
        named_files: Whether the votes cover only the exit codes and the files that `vote_on` names.
        network: The id of the network.
        requester: The id of the account that submitted the jobs.
        program: The digest of the program, its image or its list of packages.
        runtime: A description of what ran the program.
        simulated: The protections that were only simulated in any segment.
        trust: Everything that the reader still has to trust, for any segment.
        notes: Warnings about single segments.
    """

    outcome: Finding
    line: str
    invalid_segment: int = 0
    jobs: tuple[str, ...] = ()
    finished: bool = False
    status: str = ""
    unchecked_from: int = 0
    named_files: bool = False
    network: str = ""
    requester: str = ""
    program: str = ""
    runtime: str = ""
    simulated: tuple[str, ...] = ()
    trust: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return self.outcome == "valid" and not self.unchecked_from

    def to_dict(self) -> dict[str, Any]:
        """Return the report as JSON-compatible dictionaries and tuples."""
        plain: dict[str, Any] = msgspec.to_builtins(self)
        return plain


def encode_chain(receipts: Iterable[Receipt]) -> Iterator[bytes]:
    """Yield the lines of a chain's receipt file, for the receipts of its segments in order.

    A job without a result is left out. Nobody has voted on its link, so it is no part of the chain.
    """
    yield _HEADER + b"\n"
    for receipt in receipts:
        if receipt.verdict.vote is not None:
            yield encode_compact_json(receipt) + b"\n"


def verify_chain(receipt: str | Path, *, network_id: str = "") -> ChainCheck:
    """Check the receipt of a chain of segments offline, and return the report. An invalid receipt gives a report too.

    Args:
        receipt: The path of the file.
        network_id: The id of the network that you trust, in hexadecimal. Without it, the outcome is at best
            "unauthenticated".

    Raises:
        UserError: The file cannot be read, the id is mistyped, or the receipt needs a newer release.

    Example:
        report = verify_chain("receipt.json", network_id=network)
        print(report.line)
    """
    network = digest_named(network_id.strip().lower(), "network_id") if network_id else None
    return check_chain_file(Path(receipt), network)


def check_chain_file(
    path: Path, network: Digest | None, on_segment: Callable[[Receipt], object] = lambda receipt: None
) -> ChainCheck:
    """Verify the file at `path` as `check_chain` does. Raises UnreadableFile or OtherVersion."""
    try:
        with path.open("rb") as file:
            return check_chain(file, network, on_segment)
    except OSError as error:
        raise UnreadableFile(
            f"{path}: {error.strerror}", field="receipt", fix="pass a file that you can read"
        ) from None


def check_chain(
    file: IO[bytes], network: Digest | None, on_segment: Callable[[Receipt], object] = lambda receipt: None
) -> ChainCheck:
    """Verify each receipt in `file` and the links between them, and return the report.

    `network` is the id of the network that the reader trusts, if any. `on_segment` gets each receipt that has passed.
    Raises OtherVersion if a newer release wrote the file or one of its receipts.
    """
    header = file.readline(HEAD_BYTES)
    if header.rstrip() != _HEADER:
        refuse_newer_file(header)
        reason = "the file is not the receipt of a chain, or its lines or its encoding (plain UTF-8) were changed"
        reason += "; get an unchanged copy, as quorate receipt writes it"
        return ChainCheck(outcome="invalid", line=f"INVALID: {reason}")
    chain = _Chain(network)
    lines = iter(partial(file.readline, JSON_BYTES_MAX + 1), b"")
    for number, line in enumerate((line for line in lines if line not in (b"\n", b"\r\n")), start=1):
        try:
            receipt = _decode_line(line)
            chain.add(receipt)
        except (StepFailed, MalformedBytes) as error:
            return ChainCheck(outcome="invalid", line=f"INVALID: segment {number}: {error}", invalid_segment=number)
        on_segment(receipt)
    return chain.report()


def _decode_line(line: bytes) -> Receipt:
    require(len(line) <= JSON_BYTES_MAX, "its line is too long for a receipt")
    try:
        return decode_file(line)
    except MalformedBytes:
        refuse_newer_file(line)
        raise StepFailed("its line is damaged, or is not the receipt of a job") from None


def _list_shared_parts(core: JobCore) -> dict[str, object]:
    """Return what must be equal in all segments. The links cover the input, but not these public parts of a job."""
    # The tier only names a class of limits, and a chain may be continued with higher limits.
    program = msgspec.structs.replace(core.program, wasm_tier="none")
    return {
        "network": core.network,
        "requester": core.requester,
        "program": (program, core.arguments, core.input_media, core.output_media),
    }


class _Chain:
    """What the segments that have passed so far prove together."""

    def __init__(self, network: Digest | None) -> None:
        self._network = network
        self._first: JobCore | None = None
        self._runtime = ""
        self._jobs: list[str] = []
        self._status = ""
        self._next_tag = b""
        self._unchecked_from = 0
        self._doubt = ""
        self._simulated: set[str] = set()
        self._trust: dict[str, None] = {}
        self._notes: list[str] = []

    def add(self, receipt: Receipt) -> None:
        """Verify the receipt of the next segment. Raises StepFailed, MalformedBytes or OtherVersion."""
        report = check(receipt, network=self._network)
        if report.outcome == "invalid":
            failed = report.steps[-1]
            raise StepFailed(f"step {failed.number}, {failed.name}: {failed.sentence}")
        parsed = ParsedReceipt(receipt)
        self._require_place(parsed.job.core)
        self._follow_link(receipt)
        self._jobs.append(parsed.job_id.hex())
        self._collect_caveats(parsed, report)

    def _require_place(self, core: JobCore) -> None:
        require(core.segment > 0, "this is the receipt of a job that belongs to no chain")
        require(core.segment == len(self._jobs) + 1, f"the receipt in its place is that of segment {core.segment}")
        self._first = self._first or core
        expected = _list_shared_parts(self._first)
        for name, value in _list_shared_parts(core).items():
            require(value == expected[name], f"it has another {name} than segment 1")

    def _follow_link(self, receipt: Receipt) -> None:
        is_first = not self._jobs
        require(is_first or bool(self._next_tag), "the segment before it has not asked for another segment")
        vote = receipt.verdict.vote
        if vote is None:
            raise StepFailed("its job has no result")
        if vote.link is None:
            raise StepFailed("its providers have not voted on the files with which it began")
        require(is_first or vote.link.start == self._next_tag, "it did not begin with the files of the segment before")
        self._status = vote.status
        self._next_tag = vote.link.next

    def _collect_caveats(self, parsed: ParsedReceipt, report: ReceiptCheck) -> None:
        number = len(self._jobs)
        # A job that ran on the requester's own node has no verified steps, so its verdict counts for nothing.
        is_voted = bool(report.steps) and len(parsed.receipt.verdict.rounds[-1].agreed) > 1
        if not (is_voted or self._unchecked_from):
            self._unchecked_from = number
        if report.outcome == "unauthenticated" and not self._doubt:
            self._doubt = self._describe_doubt(report, number)
        if report.steps and parsed.settlement and not parsed.settlement.accepted:
            self._notes.append(f"segment {number}: the ledger accepted no result ({parsed.settlement.cause})")
        self._notes += (f"segment {number}: {note}" for note in report.notes)
        self._simulated.update(report.simulated)
        self._trust |= dict.fromkeys(report.trust)
        self._runtime = self._runtime or report.runtime

    def _describe_doubt(self, report: ReceiptCheck, number: int) -> str:
        if not report.steps:
            return f"segment {number} ran on the requester's own node"
        if self._network is None:
            return "no network id was given"
        if not report.settled:
            return f"the receipt does not show that segment {number} was paid"
        return f"the proof of segment {number} was not verified"

    def _describe_result(self) -> str:
        last = len(self._jobs)
        ending = "asked for another" if self._next_tag else f"ended with {self._status}"
        if self._status == RunStatus.ABORTED and self._first and self._first.votes_on_files:
            # The patterns are sealed, so only the requester can tell a deleted restart file from a missing result.
            ending = "left no file for one of its patterns, as when a program deletes its restart file"
        if self._unchecked_from:
            votes = f"UNCHECKED from segment {self._unchecked_from} on, because no two providers agreed on that one"
        else:
            votes = "providers agreed on each"
        noun = "segment" if last == 1 else "segments"
        return f"{last} linked {noun}, of which the last {ending}; {votes}"

    def report(self) -> ChainCheck:
        """Return the report on the chain, once all its receipts have passed."""
        core = self._first
        if core is None:
            return ChainCheck(outcome="invalid", line="INVALID: segment 1: it is missing", invalid_segment=1)
        simulated = tuple(sorted(self._simulated))
        result = self._describe_result()
        if core.votes_on_files:
            result += "; only the exit codes and the named files are covered"
        outcome: Finding = "unauthenticated"
        if self._next_tag:
            doubt = f", and {self._doubt}" if self._doubt else ""
            line = (
                f"consistent, UNFINISHED: the chain has not ended or its receipt was cut off{doubt}; it says: {result}"
            )
        elif self._doubt:
            line = f"consistent, unauthenticated: {self._doubt}; it says: {result}"
        else:
            outcome = "valid_simulated" if simulated else "valid"
            line = f"valid: {result}"
        return ChainCheck(
            outcome=outcome,
            line=format_simulated_prefix(simulated) + line,
            jobs=tuple(self._jobs),
            finished=not self._next_tag,
            status=self._status,
            unchecked_from=self._unchecked_from,
            named_files=core.votes_on_files,
            network=core.network.hex(),
            requester=core.requester.hex(),
            program=core.program.digest.hex(),
            runtime=self._runtime,
            simulated=simulated,
            trust=tuple(self._trust),
            notes=tuple(self._notes),
        )
