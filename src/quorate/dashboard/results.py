"""Opens the result of a job and checks its receipt, in this process. A page shows only a part of what is long."""

from __future__ import annotations

import asyncio
import base64
import codecs
import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

import msgspec

from quorate.client.client import Client
from quorate.client.formatting.mpc_results import plain_value, value_lines
from quorate.client.formatting.units import file_size, readable
from quorate.client.models.formatting import shown_outputs
from quorate.client.models.results import ModelResult
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import FileContent, list_contents, measure_content
from quorate.client.results.result import Result
from quorate.dashboard.page import PageRequest
from quorate.errors import (
    BadCommitment,
    JobError,
    MissingExtra,
    MissingKey,
    PeerError,
    UnknownBlob,
    UserError,
    WrongResult,
)
from quorate.model.claim import Vote
from quorate.model.contracts.contract_call import CALL_OUTCOME, CallOutcome
from quorate.model.responses.views import JobView
from quorate.model.serialization.codec import decode
from quorate.privacy.tiers import tier_in_view
from quorate.receipt.verify import ProofAtHand, ReceiptCheck, check
from quorate.verify.stark.statements import format_statement

TEXT_BYTES_MAX = 8_000
INDENTED_BYTES_MAX = 300
HEX_BYTES_MAX = 96
FILES_MAX = 20
FIGURES_BYTES_MAX = 4_000_000
FIGURE_TYPES = {"png": "png", "jpg": "jpeg", "jpeg": "jpeg", "gif": "gif", "webp": "webp", "svg": "svg+xml"}
ERROR_CHARACTERS_MAX = 300
FAULTS = (UserError, PeerError, JobError, MissingExtra)
"""These spoil one card of the page. A node that is gone spoils the whole page."""


class Preview(NamedTuple):
    """`remark` says what is left out."""

    text: str = ""
    remark: str = ""


@dataclass
class OpenedJob:
    """A fault says why the result or the receipt is missing. `lacked` has the files that a script looked for in vain.
    `wrong` are operators whose shares did not fit.
    `check_line` and `is_wrong` tell of this machine's own run of a model. `proved` is what a proof has shown here."""

    output: Preview | None = None
    log: Preview = field(default_factory=Preview)
    files: dict[str, int] = field(default_factory=dict)
    files_left_out: int = 0
    figures: dict[str, str] = field(default_factory=dict)
    error: str = ""
    lacks_key: bool = False
    lacked: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    wrong: tuple[str, ...] = ()
    check_line: str = ""
    is_wrong: bool = False
    proved: str = ""
    vote: Vote | None = None
    result_fault: str = ""
    report: ReceiptCheck | None = None
    receipt_fault: str = ""


async def opened(request: PageRequest, job: JobView) -> OpenedJob:
    found: OpenedJob | None = request.opened.get(job.job)
    if found:
        return found
    found = OpenedJob()
    try:
        if job.has_result:
            await _open_result(request.client, job, found)
    except FAULTS as fault:
        found.result_fault = str(fault)
        found.is_wrong = isinstance(fault, WrongResult)
        found.lacks_key = isinstance(fault, MissingKey)
    try:
        if job.settled and job.rounds_max:
            found.report = await checked(request.client, job.job, found.vote)
    except FAULTS as fault:
        found.receipt_fault = str(fault)
    if job.settled and not found.result_fault and not found.receipt_fault:
        request.opened[job.job] = found
    return found


async def checked(client: Client, job: str, vote: Vote | None = None) -> ReceiptCheck:
    """The report on the receipt of a job. A node must not get a false result called valid with a true receipt."""
    receipt = await client.receipt(job)
    proof = None
    with contextlib.suppress(UnknownBlob):  # the report then says that it is not at hand
        proof = await client.proof(job) if receipt.proved else None
    report = await asyncio.to_thread(check, receipt, network=client.parties.network, proof=ProofAtHand(proof))
    claims = report.outcome != "invalid" and report.steps  # that of a job that ran here claims nothing
    if claims and (report.job != job or vote not in (None, receipt.verdict.vote)):
        raise BadCommitment(
            "the node returned the receipt of another job or result", field="receipt", fix="do not trust this node"
        )
    return report


async def _open_result(client: Client, job: JobView, found: OpenedJob) -> None:
    result = await client.result(job.job)
    found.output = excerpt(await asyncio.to_thread(output_of, job, result))
    found.vote, found.wrong = result.outcome.accepted, result.wrong
    found.proved = format_statement(result.proved) if result.proved else ""
    found.check_line = result.check_line if isinstance(result, ModelResult) else ""
    if not tier_in_view(job.privacy).is_joint:
        files = files_of(result)
        found.files = {path: measure_content(files[path]) for path in islice(files, FILES_MAX)}
        found.files_left_out = len(files) - len(found.files)
        record = RunRecord(client.origin_of(job.job), result.elements())
        found.lacked = await asyncio.to_thread(record.lacked)
        found.notes = record.notes()
        found.figures = figures_of({path: data for path in found.files if isinstance(data := files[path], bytes)})
        logs = await client.element_logs(job.job)
        found.log = end_of(b"".join(logs))
        failed = (log for run, log in zip(result.elements(), logs, strict=False) if not run.ok)
        found.error = error_in(end_of(next(failed, b"")).text)


def figures_of(files: Mapping[str, bytes]) -> dict[str, str]:
    """The pictures as data URLs, because a request for an image cannot bring the form key. As an image, an SVG runs no
    script and loads nothing."""
    found, left = {}, FIGURES_BYTES_MAX
    for path, content in files.items():
        if (media := FIGURE_TYPES.get(path.rpartition(".")[2].lower())) and 0 < len(content) <= left:
            found[path] = f"data:image/{media};base64,{base64.b64encode(content).decode()}"
            left -= len(content)
    return found


def error_in(log: str) -> str:
    """The exception of the last traceback, whose message may have several lines. Without one, the last line."""
    *before, end = re.split(r'(?m)^  File ".*\n(?:  .*\n)*', log)
    lines = [line.strip(" |") for line in end.splitlines() if any(map(str.isalnum, line))]
    text = " ".join(lines if before else lines[-1:])
    return text if len(text) <= ERROR_CHARACTERS_MAX else text[:ERROR_CHARACTERS_MAX] + "…"


def output_of(job: JobView, result: Result) -> bytes:
    """What the program wrote. The runs of an array follow one another, each from a new line."""
    if tier_in_view(job.privacy).is_joint:
        return "".join(f"{line}\n" for line in value_lines(plain_value(result.value()))).encode()
    if job.output_media == CALL_OUTCOME and result.ok:
        return "".join(f"{one}\n" for one in result.call().results).encode()
    if job.elements > 1:
        return b"".join(run.written.removesuffix(b"\n") + b"\n" for run in result.elements())
    return _runs(result)[0].written if isinstance(result, ModelResult) else result.decrypt()


def _runs(result: Result) -> tuple[Element, ...]:
    """A model's outputs become lines, and a file each."""
    runs = result.elements()
    return (shown_outputs(runs[0], result.labels, save_all=True).element,) if isinstance(result, ModelResult) else runs


def files_of(result: Result) -> dict[str, FileContent]:
    runs = _runs(result)
    return {
        f"{run.place}/{path}" if len(runs) > 1 else path: content
        for run in runs
        for path, content in list_contents(run.files).items()
    }


def excerpt(data: bytes) -> Preview:
    if len(data) <= INDENTED_BYTES_MAX and data.startswith(b"{") and b"[" not in data:
        with contextlib.suppress(msgspec.DecodeError):
            data = msgspec.json.format(data)  # changes only white space
    whole = len(data) <= TEXT_BYTES_MAX
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(data[:TEXT_BYTES_MAX], final=whole)
    except UnicodeDecodeError:
        return _binary(data)
    return Preview(text, "" if whole else f"The beginning of {file_size(len(data))}.")


def _binary(data: bytes) -> Preview:
    try:
        call = decode(data, CallOutcome)
    except FAULTS:
        return Preview(
            data[:HEX_BYTES_MAX].hex(" "), f"Binary data: the first bytes of {file_size(len(data))}, in hexadecimal."
        )
    lines = (f"{call.trap or call.status}, {call.cycles:,} cycles", *map(str, call.results), *map(readable, call.logs))
    return Preview("\n".join(lines)[:TEXT_BYTES_MAX], "Decoded as the outcome of a contract call.")


def end_of(log: bytes) -> Preview:
    remark = f"The end of {file_size(len(log))}." if len(log) > TEXT_BYTES_MAX else ""
    return Preview(log[-TEXT_BYTES_MAX:].decode(errors="backslashreplace"), remark)
