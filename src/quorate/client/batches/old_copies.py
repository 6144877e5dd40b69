"""Converts the confirmations of release 0.8.0, in which the client ran each *copy* of a run as an unchecked job.

A run whose copies agree keeps one of them as its job. Any other run gets a new job, which the node checks.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterable
from typing import Any, Literal, NamedTuple

import msgspec

from quorate import errors
from quorate.client.batches.map_store import define_stored_draft, read_stored_fields
from quorate.client.batches.records import JOB_KEY, Batch, BatchKind, Copies, has_table
from quorate.client.blocking import Quorate, connect
from quorate.client.draft import Draft
from quorate.client.keys.keyring import keyring_of
from quorate.crypto.digests import digest
from quorate.model.job_listing import COPY_MARK
from quorate.model.responses.views import JobView
from quorate.model.runs.workspace import RUN_INPUT, RunInput
from quorate.model.serialization.codec import decode, encode

UNREADABLE = (errors.PeerError, errors.WrongKey, errors.UnknownBlob, errors.NotFinished, errors.ResultGone)


class Claim(msgspec.Struct, frozen=True):
    """What an operator has delivered. Equal results have the same `outcome`."""

    operator: str
    job: str
    outcome: str


class CopiedRun(msgspec.Struct):
    """The operators in `asked` were drawn for a copy, and still owe it. A `final_outcome` needs nothing more."""

    claims: list[Claim] = []
    asked: dict[str, Any] = {}
    final_outcome: str | None = None


class Stop(msgspec.Struct, frozen=True):
    cause: Literal["split", "outvoted", "unanswered", "dropped"]


class Standing(msgspec.Struct, frozen=True):
    """What held for all runs. The claims of an `outvoted` operator do not count."""

    pool: Copies
    outvoted: dict[str, str] = {}
    dispute: str | None = None
    stop: Stop | None = None


class Verdicts(NamedTuple):
    """An `agreed` job of each decided run, by the run's name. Further runs may be decided unless it `is_complete`."""

    agreed: dict[str, Claim]
    copies: int
    is_complete: bool


def has_copies(batch: Batch) -> bool:
    """Return whether the batch has a confirmation that is not converted yet."""
    with batch.transaction() as database:
        return has_table(database, "open_copies")


def read_verdicts(batch: Batch, *, cancels: bool = False) -> Verdicts:
    """Collect the copies that have ended, record their prices, and return the runs that are decided."""
    with batch.transaction() as database:
        standing = database.execute("SELECT json FROM confirm_standing").fetchone()
        rows = database.execute("SELECT name, json, used_job FROM confirm_runs").fetchall()
        opened = database.execute("SELECT key, name, operator, job FROM open_copies").fetchall()
    if standing is None:
        return Verdicts({}, 0, is_complete=True)
    runs = {name: msgspec.json.decode(stored, type=CopiedRun) for name, stored, _ in rows}
    is_complete = not opened
    if opened:
        with contextlib.suppress(errors.WorldError, errors.UserError), connect(batch.home) as compute:
            ended = [_collect(compute, batch, runs, copy, cancels=cancels) for copy in opened]
            is_complete = all(ended)
    state = msgspec.json.decode(standing[0], type=Standing)
    return Verdicts(decide(state, runs, {job for _, _, job in rows}), state.pool.copies, is_complete)


def _collect(compute: Quorate, batch: Batch, runs: dict[str, CopiedRun], copy: Any, *, cancels: bool) -> bool:
    """Add the claim of an open copy to its run. Return False if the copy is still running."""
    key, name, operator, job = copy
    if not (job := job or (keyring_of(batch.home).job_under(key) or b"").hex()):
        return True
    try:
        view = compute.wait_settled(compute.cancel(job).job) if cancels else compute.status(job)
    except errors.UnknownJob:  # the feeder ended before the node had the job
        return True
    if not view.settled:
        return False
    batch.record_payment(job, view.paid_micro)
    if name in runs and operator in runs[name].asked and (outcome := _digest_result(compute, view)):
        del runs[name].asked[operator]
        runs[name].claims.append(Claim(operator, job, outcome))
    return True


def _digest_result(compute: Quorate, view: JobView) -> str:
    if view.has_result:
        with contextlib.suppress(*UNREADABLE):
            logs = () if view.votes_on_files else compute.element_logs(view.job)
            return digest("confirmed result", compute.result(view.job).canonical(), *logs).hex()
    return ""


def decide(standing: Standing, runs: dict[str, CopiedRun], used: Iterable[str] = ()) -> dict[str, Claim]:
    """Return an agreed claim of each decided run. One whose job was `used` for the saved result comes first.

    Nobody decides an open dispute any more. One of its parties has lied, so what they have agreed on does not stand.
    """
    counted = {name: [one for one in run.claims if one.operator not in standing.outvoted] for name, run in runs.items()}
    undecided = {name for name, run in runs.items() if run.final_outcome is None}
    disputed = {name for name in undecided if len({one.outcome for one in counted[name]}) > 1}
    disputed |= undecided & {standing.dispute}
    suspects = {claim.operator for name in disputed for claim in counted[name]}
    is_void = standing.stop is not None and standing.stop.cause in ("split", "outvoted")
    used = set(used)
    agreed = {}
    for name, run in runs.items():
        claims = [claim for claim in run.claims if claim.outcome == run.final_outcome]
        if name in undecided and not (is_void or run.asked) and len(counted[name]) >= standing.pool.copies:
            claims = counted[name] if suspects.isdisjoint(claim.operator for claim in counted[name]) else []
        if claims:
            agreed[name] = max(claims, key=lambda claim: claim.job in used)
    return agreed


def convert(batch: Batch, *, cancels: bool = False) -> bool:
    """Convert the batch's confirmation, if it has one, and return False if copies are still running.

    The caller holds the batch's lock. After this call, no run counts as done unless its copies agree.
    """
    if not (has_copies(batch) and batch.read_order().confirm):
        return True
    agreed, copies, is_complete = read_verdicts(batch, cancels=cancels)
    order = batch.read_order()
    is_final = batch.read_activity().state == "ended" or bool(order.checkpoint_exit_code)  # as is each stored segment
    with batch.transaction() as database:
        for place, name, state, job in database.execute("SELECT place, digest, state, job FROM runs").fetchall():
            if order.checkpoint_exit_code:
                query = "SELECT COUNT(*) + 1 - TOTAL(is_last) FROM segments WHERE run = ?"
                name = f"{name} {int(database.execute(query, (name,)).fetchone()[0])}"
            claim = agreed.get(f"call{place}" if order.kind is BatchKind.CALLS else name)
            if state in ("done", "failed") and (is_final or not job or (claim and claim.job == job)):
                database.execute(
                    "UPDATE runs SET key = ? WHERE place = ?", (JOB_KEY + job if claim and job else "", place)
                )
            else:
                job = claim.job if claim else ""
                query = "UPDATE runs SET state = 'waiting', error = NULL, key = ?, job = ? WHERE place = ?"
                database.execute(query, (job and JOB_KEY + job, job, place))
        if order.checkpoint_exit_code:
            database.execute("UPDATE segments SET agreed = MAX(agreed, ?)", (copies,))
        for table in ("confirm_standing", "confirm_runs", "open_copies") if is_complete else ():
            database.execute(f"DROP TABLE {table}")
    if is_complete and (order.kind is not BatchKind.JOB or batch.read_progress().is_over):
        release_inputs(batch)
    return is_complete


def release_inputs(batch: Batch) -> None:
    """Remove the drafts and the large inputs that were kept for further copies."""
    with contextlib.suppress(errors.WorldError, errors.UserError):  # this only frees space
        with batch.transaction() as database:
            for table in ("confirm_drafts", "confirm_files", "confirm_uses"):
                database.execute(f"DROP TABLE IF EXISTS {table}")
        if names := [name for name in keyring_of(batch.home).data_names() if name.startswith(f"confirm-{batch.id}-")]:
            with connect(batch.home) as compute:
                for name in names:
                    compute.remove_data(name)


class SingleDraft:
    """The `RunDrafts` of a single job with copies, which was a batch of one run."""

    may_share_jobs = False

    def __init__(self, batch: Batch) -> None:
        with batch.transaction() as database:
            (stored,) = database.execute("SELECT draft FROM confirm_drafts").fetchone()
            files = dict(database.execute("SELECT digest, content FROM confirm_files"))
        draft = Draft(**read_stored_fields(msgspec.msgpack.decode(stored, type=define_stored_draft())))
        content = draft.input
        if draft.input_media == RUN_INPUT:
            given, replace = decode(content, RunInput), msgspec.structs.replace
            own = tuple(replace(file, content=files[file.content]) for file in given.workspace.files)
            content = encode(replace(given, workspace=replace(given.workspace, files=own)))
        order = batch.read_order()
        self.template = dataclasses.replace(
            draft,
            input=content,
            module=files[draft.module],
            dependencies=tuple(files[one] for one in draft.dependencies),
            listed_name=draft.listed_name.removesuffix(COPY_MARK).rstrip(),
            budget_micro=order.most_micro,  # type: ignore[arg-type]
        )
        self.identity = draft.program.digest
        self.names = [order.digest]

    def measure(self, place: int) -> int:
        return 0

    def draft(self, places: Iterable[int]) -> Draft:
        return self.template
