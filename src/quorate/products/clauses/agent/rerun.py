"""Reruns a step from the stored files, and compares the two outputs.

The guest's random numbers are derived from the program and input, and its clock starts at the original job's time,
which is in the receipt. So a program that uses either produces the same bytes a year later.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

import msgspec

from quorate.access.caller import Caller
from quorate.client.draft import Draft
from quorate.client.local.local_run import arun_here, require_providers_sandbox
from quorate.client.results.array_elements import elements_of
from quorate.errors import BadExport, BrokenLog, Gone, InvalidField, NotAllowed, RerunDiffers
from quorate.model.job import JobCore
from quorate.model.outcome import Receipt
from quorate.model.responses.audit_views import RerunOrder, RerunView
from quorate.model.runs.output import Output
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import decode, encode
from quorate.products.clauses.agent.auditor import Auditor, gone
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.drafts import run_builder
from quorate.products.clauses.agent.read_access import withheld_from
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.api.audits import RerunHandler
from quorate.products.clauses.audit.attachments import unsalted
from quorate.products.clauses.audit.export_check import ExportPins, check_export
from quorate.products.clauses.audit.manifest import contents_of
from quorate.products.clauses.audit.zips import unzipped
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import event_input
from quorate.products.clauses.rules.events import kept_event
from quorate.products.clauses.rules.log_entries import (
    CaseStarted,
    Entry,
    FileDeleted,
    FileName,
    StepInput,
    StepSubmitted,
    StepVoted,
    TextPublished,
    entry_of,
    file_name,
)
from quorate.products.clauses.rules.parser import read_clause
from quorate.products.clauses.rules.step_files import KeptOutput
from quorate.publishing.differences import find_differences
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.verify import check_result
from quorate.texts.signed import CLAUSE_TYPE, read_signed

WAIT_S = 30.0
_SAME = (
    "limits",
    "resources",
    "proof",
    "budget_micro",
    "timeouts",
    "regions",
    "demands",
    "started_ms",
    "cause",
    "labels",
)
"""The fields that the rerun copies from the original job. `cause` and `labels` make policies treat both alike."""

ReadKept = Callable[[FileName], Awaitable[bytes]]
"""Returns a file of the case, or raises Gone."""


class RepeatedStep(NamedTuple):
    """A step to rerun. `draft` is the new job, and `first` is the original output, which `engine` produced."""

    vote: StepVoted
    draft: Draft
    first: bytes
    engine: str

    def view(self, job: str, digest: str = "") -> RerunView:
        vote = self.vote
        return RerunView(vote.case, vote.attempt, vote.step, vote.job, vote.at_ms, job, digest)

    def compared(self, again: Output, job: str, engine: str) -> RerunView:
        """Return the rerun's view if its output equals the original, or else raise RerunDiffers."""
        if encode(again) == self.first:
            return self.view(job, file_name(self.first))
        message = first_difference(decode(self.first, Output), again)
        message += f"; the engine was {self.engine} and is {engine}" if engine and engine != self.engine else ""
        fix = f"see the new output with quorate result {job[:8]}" if job else ""
        raise RerunDiffers(message, field=f"step {self.vote.step}", fix=fix)


async def repeated_step(
    clause: Clause, entries: Sequence[Entry], step_name: str, attempt: int, read: ReadKept
) -> RepeatedStep:
    """Prepare a rerun from one case's `entries`. Raise Gone, or InvalidField if the step cannot be rerun."""
    vote = _verified_vote(clause, entries, step_name, attempt)
    submitted = next(each for each in entries if isinstance(each, StepSubmitted) and each.job == vote.job)
    start = next(each for each in entries if isinstance(each, CaseStarted))
    if vote.receipt is None or vote.output is None:
        raise BrokenLog(
            "the audit log marks this step of the case as verified, but lists no receipt or no output for it",
            field=f"step {vote.step}",
        )
    step = clause.step(vote.step)
    program = await read(submitted.program) if step.program in clause.files else b""
    wheels = await read(clause.files[step.wheels]) if step.wheels else b""
    inputs = {each.name: await _load_input(clause, each, start, read) for each in submitted.inputs}
    kept = KeptOutput.of(await read(vote.output), private=submitted.private)
    parsed = ParsedReceipt(decode(await read(vote.receipt), Receipt))
    check_result(parsed.receipt, kept.canonical, kept.out_key)
    draft = run_builder(step, program, inputs, wheels).name(f"rerun of {vote.job[:8]}").build()
    return RepeatedStep(vote, _copy_terms(draft, parsed.job.core), kept.canonical, parsed.agreement.engine)


async def rerun_export(data: bytes, step_name: str = "", attempt: int = 0) -> RerunView:
    """Rerun a step of an export offline, in the same jail as at a provider. The zip must be consistent, but only
    `quorate verify` checks whose it is. Raise BadExport, Gone or RerunDiffers."""
    if (report := check_export(data, ExportPins())).outcome == "invalid":
        raise BadExport(report.line, field="export")
    files = contents_of(unzipped(data)).files
    named = (re.fullmatch(r"entries/([0-9]+)\.json", path) for path in files)
    placed = sorted((int(found[1]), entry_of(files[found[0]])) for found in named if found)

    async def read(name: FileName) -> bytes:
        if (content := files.get(f"files/{name}")) is not None:
            return content
        if deletions := [each for each in placed if isinstance(each[1], FileDeleted) and each[1].file == name]:
            raise gone(name, deletions)
        raise Gone(
            f"the file {name} is not in this export", field="file", fix="ask for an export that discloses the step"
        )

    entries = [entry for _, entry in placed if getattr(entry, "case", "") == report.case]
    digest = next(each.clause for each in entries if isinstance(each, CaseStarted))
    text = next(each for _, each in placed if isinstance(each, TextPublished) and each.digest == digest)
    clause = read_clause(read_signed(await read(text.envelope), CLAUSE_TYPE).payload)
    step = await repeated_step(clause, entries, step_name, attempt, read)
    require_providers_sandbox(step.draft)
    (ran,) = (await arun_here(step.draft)).elements
    made = tuple(RunFile(*each) for each in sorted(ran.files.items()))
    return step.compared(Output(ran.status, ran.exit_code, ran.written, made), "", "")


class Reruns(RerunHandler):
    """Serves rerun requests. It saves nothing, because the idempotency key finds the job again."""

    def __init__(self, tools: AgentContext, auditor: Auditor, text_store: TextStore) -> None:
        self._tools = tools
        self._client = tools.client
        self._auditor = auditor
        self._text_store = text_store

    async def rerun(self, caller: Caller, order: RerunOrder) -> RerunView:
        entries = [entry for _, entry in await self._auditor.case_entries(order.case)]
        clause = self._text_store.clause(next(each.clause for each in entries if isinstance(each, CaseStarted)))
        step = await repeated_step(clause, entries, order.step, order.attempt, self._auditor.file)
        if refusal := withheld_from(caller, self._tools, entries).get(step.vote.job):
            # The response has an unsalted digest, which would confirm a guess of the result.
            raise NotAllowed(
                f"reading this result is {refusal}", field="policy", fix="ask the node's operator for access"
            )
        job = await self._client.submit(step.draft, file_name(f"rerun/{step.vote.job}/{order.key}".encode()))
        try:
            async with asyncio.timeout(WAIT_S):
                result = await self._client.wait(job)
        except TimeoutError:
            return step.view(job)
        engine = ParsedReceipt(await self._client.receipt(job)).agreement.engine
        return step.compared(decode(result.canonical(), Output), job, engine)


def _verified_vote(clause: Clause, entries: Sequence[Entry], name: str, attempt: int) -> StepVoted:
    if name and (kind := clause.step(name).kind) in ("call", "pay"):
        message = (
            f"step {name} is a {'payment' if kind == 'pay' else 'call of a contract'}, so repeating it would change "
            "the ledger again"
        )
        raise InvalidField(message, field="step", fix="export the case, and check the step with quorate verify")
    if name and clause.step(name).kind == "proved":
        message = f"step {name} has a proof, so it is verified instead of repeated"
        raise InvalidField(message, field="step", fix="export the case, and check the step with quorate verify")
    votes = [each for each in entries if isinstance(each, StepVoted) and each.verified]
    votes = [each for each in votes if clause.step(each.step).kind not in ("call", "proved")]
    fitting = [each for each in votes if name in ("", each.step) and attempt in (0, each.attempt)]
    if not fitting:
        limit = ", ".join(f"{each.step} of attempt {each.attempt}" for each in votes) or "none in this case"
        raise InvalidField(
            "the case has no verified result of such a step to compare with", field=f"step {name}".strip(), limit=limit
        )
    return fitting[-1]


async def _load_input(clause: Clause, given: StepInput, start: CaseStarted, read: ReadKept) -> bytes:
    if given.source.startswith("event"):
        content = event_input(given.source, kept_event(clause, await read(start.event)))
        if file_name(content) != given.digest:
            raise RerunDiffers(
                "the step cannot be rerun, because the event now yields a different input than in the original run",
                field=f"input {given.name}",
            )
        return content
    content = await read(given.digest)
    if given.source.startswith("steps."):
        return KeptOutput.of(content, private=given.salted).output.stdout
    return unsalted(content) if given.salted else content


def _copy_terms(draft: Draft, first: JobCore) -> Draft:
    same = next((each for each in draft.variants if each.program.digest == first.program.digest), None)
    if same is None:
        message = (
            f"the step ran on the runtime {first.program.digest.hex()[:16]}, which this version of Quorate does not "
            "have"
        )
        raise RerunDiffers(message, field="runtime", fix="use the version that ran the case")
    terms = {name: getattr(first, name) for name in _SAME}
    # Use the current wait and transfer timeout. An earlier release's are so short that busy members would be replaced.
    terms["timeouts"] = msgspec.structs.replace(
        first.timeouts, transfer_ms=same.timeouts.transfer_ms, wait_ms=same.timeouts.wait_ms
    )
    return replace(same, program=first.program, choices=(), left_open=frozenset(), usual_proof=None, **terms)


def first_difference(first: Output, again: Output) -> str:
    """Describe where two outputs of a step first differ, without quoting them, since they may be private."""
    found = next(find_differences(*elements_of(first), *elements_of(again)), None)
    return found.summary if found else "the script accessed different files or environment variables"
