"""`quorate audit`: searches and checks an agent's audit log, and deletes files that the log refers to. *Anchored* means
proven on the ledger."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated, Any, TypeVar

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.client.formatting.units import plural
from quorate.model.responses.audit_views import EntryKind
from quorate.products.clauses.audit.entry_files import date_of
from quorate.products.clauses.cli.agent_requests import AgentName, with_agent
from quorate.products.clauses.client.audits import Audits
from quorate.texts.strict_parsers import time_ms

T = TypeVar("T")
FINDINGS_SHOWN = 10

app = App(
    name="audit",
    help="Search and check the audit log, which records every event, decision, step, vote, payment and deletion.",
    help_epilogue=epilogue(
        "quorate audit search --clause flood\nquorate audit lineage 7c1e\nquorate audit check", *SYSTEM_ERRORS
    ),
)


def with_audits(agent: str, work: Callable[[Audits], Awaitable[T]]) -> T:
    return with_agent(agent, lambda clauses: work(Audits(clauses)))


@app.command(help_epilogue=epilogue("quorate audit key", *SYSTEM_ERRORS))
def key(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Print the public key of the audit log. Auditors and witnesses need it, and should get it directly from you."""
    view = with_audits(agent, lambda audits: audits.log())
    return output.answer(view, view.key)


@app.command(
    help_epilogue=epilogue(
        "quorate audit search --region TG --kind payment --since 2027-01-01", errors.InvalidField, *SYSTEM_ERRORS
    )
)
def search(
    *,
    clause: Annotated[str, Parameter(help="The name of a clause, or name@version.")] = "",
    region: Annotated[str, Parameter(help="The region of the clause.")] = "",
    domain: Annotated[str, Parameter(help="The clause's `domain` label.")] = "",
    risk: Annotated[str, Parameter(help="The clause's `risk` label.")] = "",
    model: Annotated[str, Parameter(help="The program of a step, such as flood.py.")] = "",
    kind: Annotated[EntryKind, Parameter(help="What the entry records.")] = "any",
    case: Annotated[str, Parameter(help="The id of a case, or its first digits.")] = "",
    step: Annotated[str, Parameter(help="The name of a step.")] = "",
    job: Annotated[str, Parameter(help="The id of a job, or its first digits.")] = "",
    digest: Annotated[str, Parameter(help="The SHA-256 of a file that the entry names, or its first digits.")] = "",
    since: Annotated[
        str,
        Parameter(help="Only entries from this time on (UTC), such as 2027-01-31T06:00, or 2d for two days ago."),
    ] = "",
    until: Annotated[str, Parameter(help="Only entries before this time, in the format of --since.")] = "",
    before: Annotated[int, Parameter(help="Only entries with an index below this one.")] = 0,
    limit: Annotated[int, Parameter(help="The maximum number of entries to show.")] = 10,
    agent: AgentName = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Show the newest entries that match all filters, and the ledger block that recorded each."""
    labels = {"clause": clause, "region": region, "domain": domain, "risk": risk, "model": model, "kind": kind}
    ids = {"case": case, "step": step, "job": job, "digest": digest}
    span = {f"{name}_ms": time_ms(text, name) for name, text in (("since", since), ("until", until)) if text}
    span["before"] = before
    filters: dict[str, Any] = {**labels, **ids, **span}
    found = with_audits(agent, lambda audits: audits.search(**filters, limit=limit))
    if output.json:
        render.say_json(found)
    elif not found.entries:
        render.say("no entry matches")
    else:
        rows = (
            (
                hit.place,
                date_of(hit.at_ms),
                hit.kind,
                hit.clause,
                hit.case[:8],
                hit.step,
                hit.line[:80],
                anchor,
            )
            for hit in found.entries
            for anchor in [f"block {hit.anchor_height}" if hit.anchored_ms else "not yet"]
        )
        render.say_table(("entry", "time", "kind", "clause", "case", "step", "what", "anchored"), rows)
        if found.total > len(found.entries):
            render.note(f"{found.total:,} entries match; for older ones add --before {found.entries[0].place}")
    return 0


@app.command(
    help_epilogue=epilogue("quorate audit lineage 7c1e", errors.UnknownCase, errors.InvalidField, *SYSTEM_ERRORS)
)
def lineage(
    name: Annotated[str, Parameter(name="ID", help="A case, a job, or the SHA-256 of a file. Four digits are enough.")],
    /,
    *,
    agent: AgentName = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Trace a case from its trigger through input, code, run and proof to the payment. Each line lists its sources."""
    found = with_audits(agent, lambda audits: audits.lineage(name))
    if output.json:
        render.say_json(found)
        return 0
    rows = (
        (link.step, link.role, _shorten_id(link.id), link.line[:60], " ".join(map(_shorten_id, link.parents)))
        for link in found.links
    )
    render.say_table(("step", "role", "id", "what", "from"), rows)
    if found.other_cases:
        more = f"quorate audit search --digest {name}"
        render.note(f"this is case {found.case[:8]}; {found.other_cases:,} older cases also refer to it: {more}")
    return 0


@app.command(help_epilogue=epilogue("quorate audit reindex", errors.BrokenLog, *SYSTEM_ERRORS))
def reindex(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Delete the search index, and rebuild it from the audit log."""
    view = with_audits(agent, lambda audits: audits.reindex())
    was = "the same as before" if view.digest == view.digest_before else "the old index was damaged"
    return output.answer(view, f"{view.entries:,} entries indexed; digest {view.digest[:16]}, {was}")


@app.command(help_epilogue=epilogue("quorate audit check", errors.BrokenLog, *SYSTEM_ERRORS))
def check(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Check the whole log against its checkpoint and the ledger.

    It also reports lost files, and each entry that depends on an earlier entry that is not in the log.
    """
    report = with_audits(agent, lambda audits: audits.check())
    if output.json:
        render.say_json(report)
    elif report.faults:
        render.say("\n".join(report.findings[:FINDINGS_SHOWN]))
    else:
        files = f"{plural(report.files, 'file')}, {report.deleted:,} deleted"
        render.say(
            f"intact: {report.entries:,} entries, {report.anchored:,} anchored; {plural(report.cases, 'case')}; {files}"
        )
    if report.unnamed and not output.json:
        render.note(f"no entry refers to {plural(len(report.unnamed), 'file')}; --json lists them")
    if report.faults:
        raise errors.BrokenLog(
            f"the audit log has {plural(report.faults, 'problem')}",
            field="log",
            fix="restore the affected files from a backup",
        )
    return 0


@app.command(
    help_epilogue=epilogue(
        'quorate audit delete --case 7c1e --reason "consent was withdrawn"',
        errors.UnknownCase,
        errors.UnknownBlob,
        errors.NotFinished,
        errors.Gone,
        errors.ContradictoryOptions,
        *SYSTEM_ERRORS,
    )
)
def delete(*, reason: str, case: str = "", file: str = "", agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Delete a case's private files before the period in its clause's `keep` is over.

    The log stays intact, and records each deletion. A deletion cannot be undone. Exports, backups and the members of a
    job may still have copies.

    Parameters
    ----------
    reason
        The reason for the deletion, which is recorded in the public log.
    case
        Delete all private files that only this case has used.
    file
        Delete one private or public file, given by its full SHA-256.
    """
    done = with_audits(agent, lambda audits: audits.delete(reason, file=file, case=case))
    kept = (f"kept for an active clause or another case: {name}" for name in done.shared)
    return output.answer(done, f"deleted: {' '.join(map(_shorten_id, done.deleted)) or 'nothing'}", *kept)


def _shorten_id(name: str) -> str:
    return f"#{name[6:]}" if name.startswith("entry ") else name[:8]
