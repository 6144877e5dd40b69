"""Decrypts the result of a job and checks its receipt, in this process. Long outputs are shortened for display."""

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
from quorate.client.formatting.mpc_results import format_value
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
from quorate.files.file_formatting import some
from quorate.model.claim import Vote
from quorate.model.contracts.contract_call import CALL_OUTCOME, CallOutcome
from quorate.model.demands import SIMULATED_CLOCK
from quorate.model.responses.views import JobView
from quorate.model.serialization.codec import decode
from quorate.privacy.tiers import tier_in_view
from quorate.receipt.verify import ReceiptCheck, SuppliedProof, check
from quorate.verify.stark.statements import format_statement

TEXT_BYTES_MAX = 8_000
INDENTED_BYTES_MAX = 300
HEX_BYTES_MAX = 96
FILES_MAX = 20
FIGURES_BYTES_MAX = 4_000_000
FIGURE_TYPES = {"png": "png", "jpg": "jpeg", "jpeg": "jpeg", "gif": "gif", "webp": "webp", "svg": "svg+xml"}
ERROR_CHARACTERS_MAX = 300
FAULTS = (UserError, PeerError, JobError, MissingExtra)
"""The errors that affect only one card of the page. Others, such as an unreachable node, fail the whole page."""


class Preview(NamedTuple):
    """An excerpt of an output or a log. `remark` describes what is left out."""

    text: str = ""
    remark: str = ""


@dataclass
class OpenedJob:
    """A job's decrypted result and checked receipt. `result_fault` and `receipt_fault` explain why one is missing.

    `lacked` has the files that a script did not find, and `wrong` the operators whose shares were inconsistent.
    `check_line` and `is_wrong` report the local check of a model's result. `proved` is the verified proof's statement.
    If only named files were voted on, the job `is_partly_unchecked`: its output, its log and its `other_files`.
    """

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
    is_partly_unchecked: bool = False
    other_files: str = ""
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
    except FAULTS as error:
        found.result_fault = str(error)
        found.is_wrong = isinstance(error, WrongResult)
        found.lacks_key = isinstance(error, MissingKey)
    try:
        if job.settled and job.rounds_max:
            found.report = await checked(request.client, job.job, found.vote)
    except FAULTS as error:
        found.receipt_fault = str(error)
    if job.settled and not found.result_fault and not found.receipt_fault:
        request.opened[job.job] = found
    return found


async def checked(client: Client, job: str, vote: Vote | None = None) -> ReceiptCheck:
    """Check a job's receipt. Raises BadCommitment if the node returned the receipt of another job or result."""
    receipt = await client.receipt(job)
    proof = None
    with contextlib.suppress(UnknownBlob):  # The report then notes that the proof is missing.
        proof = await client.proof(job) if receipt.proved else None
    report = await asyncio.to_thread(check, receipt, network=client.parties.network, proof=SuppliedProof(proof))
    claims = report.outcome != "invalid" and report.steps  # The receipt of a local job has no steps to check.
    if claims and (report.job != job or vote not in (None, receipt.verdict.vote)):
        raise BadCommitment(
            "the node returned the receipt of another job or result", field="receipt", fix="do not trust this node"
        )
    return report


async def find_lack(client: Client, job: JobView, result: Result) -> UserError | None:
    """Return the error for a script that has succeeded without true time or something that it looked for."""
    if tier_in_view(job.privacy).is_joint:
        return None
    record = await asyncio.to_thread(RunRecord, client.origin_of(job.job), result.read_runs())
    options = await asyncio.to_thread(record.name_acceptance)
    accept = f"save this result with quorate result {job.job[:12]} {options.for_command_line()}"
    fix = "submit it again with what it lacked or with the option to run without missing files"
    return await asyncio.to_thread(record.lack_error, fix, accept)


async def _open_result(client: Client, job: JobView, found: OpenedJob) -> None:
    result = (await client.result(job.job)).allow(SIMULATED_CLOCK)  # `find_lack` decides that
    found.output = excerpt(await asyncio.to_thread(output_of, job, result))
    if unchecked := result.unchecked:
        found.is_partly_unchecked = True
        found.other_files = some(sorted([*unchecked.files, *unchecked.omitted]), FILES_MAX)
    found.vote, found.wrong = result.outcome.accepted, result.wrong
    found.proved = format_statement(result.proved) if result.proved else ""
    found.check_line = result.check_line if isinstance(result, ModelResult) else ""
    if not tier_in_view(job.privacy).is_joint:
        files = files_of(result)
        found.files = {path: measure_content(files[path]) for path in islice(files, FILES_MAX)}
        found.files_left_out = len(files) - len(found.files)
        record = RunRecord(client.origin_of(job.job), result.read_runs())
        found.lacked = await asyncio.to_thread(record.lacked)
        found.notes = record.notes()
        found.figures = figures_of({path: data for path in found.files if isinstance(data := files[path], bytes)})
        logs = await client.element_logs(job.job)
        found.log = end_of(b"".join(logs))
        failed = (log for run, log in zip(result.read_runs(), logs, strict=False) if not run.ok)
        found.error = error_in(end_of(next(failed, b"")).text)
    if lack := await find_lack(client, job, result):
        found.output, found.figures, found.result_fault = None, {}, str(lack)


def figures_of(files: Mapping[str, bytes]) -> dict[str, str]:
    """Return the images as data URLs, because a browser's request for an image cannot send the session's secret header
    (the form key). An SVG runs no script when it is shown as an image."""
    found, left = {}, FIGURES_BYTES_MAX
    for path, content in files.items():
        if (media := FIGURE_TYPES.get(path.rpartition(".")[2].lower())) and 0 < len(content) <= left:
            found[path] = f"data:image/{media};base64,{base64.b64encode(content).decode()}"
            left -= len(content)
    return found


def error_in(log: str) -> str:
    """Return the exception message of the log's last traceback, or the last line if there is no traceback."""
    *before, end = re.split(r'(?m)^  File ".*\n(?:  .*\n)*', log)
    lines = [line.strip(" |") for line in end.splitlines() if any(map(str.isalnum, line))]
    text = " ".join(lines if before else lines[-1:])
    return text if len(text) <= ERROR_CHARACTERS_MAX else text[:ERROR_CHARACTERS_MAX] + "…"


def output_of(job: JobView, result: Result) -> bytes:
    """Return the program's output. Each run of an array starts on a new line."""
    if tier_in_view(job.privacy).is_joint:
        return f"{format_value(result.value())}\n".encode()
    if job.output_media == CALL_OUTCOME and result.ok:
        return "".join(f"{one}\n" for one in result.call().results).encode()
    if result.unchecked:
        return result.unchecked.output
    if job.elements > 1:
        return b"".join(run.written.removesuffix(b"\n") + b"\n" for run in result.read_runs())
    return _runs(result)[0].written if isinstance(result, ModelResult) else result.decrypt()


def _runs(result: Result) -> tuple[Element, ...]:
    """Return the result's runs. A model's outputs are converted to lines of text, and to one file each."""
    runs = result.read_runs()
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
            data = msgspec.json.format(data)  # Changes only whitespace.
    whole = len(data) <= TEXT_BYTES_MAX
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(data[:TEXT_BYTES_MAX], final=whole)
    except UnicodeDecodeError:
        return _preview_binary(data)
    return Preview(text, "" if whole else f"The beginning of {file_size(len(data))}.")


def _preview_binary(data: bytes) -> Preview:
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
