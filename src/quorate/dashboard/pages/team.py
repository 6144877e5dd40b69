"""The buttons that share a job and comment on it, and the form for a changed copy."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from dataclasses import replace

from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, Fitted
from quorate.client.formatting.units import plural
from quorate.client.job_forms import Form, shell_words
from quorate.client.teams.job_copies import CopyChanges, OriginalJob, copy_of
from quorate.client.teams.team_formatting import SHARED, person
from quorate.dashboard.page import UNSEEN, Elsewhere, Headline, Page, PageRequest, done
from quorate.dashboard.pages import submit
from quorate.errors import InvalidField, UserError
from quorate.model.users.grant import GRANT_DAYS

EDITED_BYTES_MAX = 200_000


async def share(request: PageRequest) -> Page:
    days = GRANT_DAYS if (given := request.number("days")) is None else given
    grant = await request.client.team.share(request.text("job"), request.text("to"), days=days)
    return done(f"The job is shared for {plural(days, 'day')}", f"The {person(grant.to)} can open {SHARED}.")


async def comment(request: PageRequest) -> Page:
    await request.client.team.comment(request.text("job"), _lines(request.text("text")))
    return done("Your comment is signed and added")


async def show_copy(request: PageRequest) -> Page:
    original = await request.client.team.original(request.text("job"))
    return _page(original, Headline("plain", "Run a changed copy", "Nothing is paid until you send it."))


async def quote_copy(request: PageRequest) -> Page:
    original = await request.client.team.original(request.text("job"))
    notes: list[str] = []
    try:
        headline, facts = submit.priced(await _fitted(request, original, notes))
    except UserError as fault:
        return _page(original, Headline("bad", "This copy cannot be sent", str(fault)))
    return _page(original, headline, notes=notes, **facts)


async def send_copy(request: PageRequest) -> Elsewhere:
    original = await request.client.team.original(request.text("job"))
    draft = submit.as_agreed(request, await _fitted(request, original, []))
    return Elsewhere(f"/jobs/{await request.client.team.submit_copy(original.job, draft, request.text('key'))}")


def _page(original: OriginalJob, headline: Headline, **quoted: object) -> Page:
    facts = {"original": original, "source": _source(original), "arguments": _arguments(original), "quote": None}
    return Page("copy", headline, facts | quoted, subject=original.script, again_s=0)


def _lines(text: str) -> str:
    """Convert the CRLF line breaks that a browser sends to LF."""
    return text.replace("\r\n", "\n")


def _source(original: OriginalJob) -> str | None:
    """Return the script's text for editing, or None if it is not a small Python file that a form would preserve."""
    content = original.files.get(original.script, b"")
    if original.script.endswith(".py") and len(content) <= EDITED_BYTES_MAX:
        with contextlib.suppress(UnicodeDecodeError):
            text = _lines(content.decode())
            return None if UNSEEN.search(text) or "\r" in text else text
    return None


def _arguments(original: OriginalJob) -> str | None:
    """Return the arguments as one line for editing, or None if a form would not preserve them."""
    text = shlex.join(original.arguments)
    return text if text.isprintable() else None


async def _fitted(request: PageRequest, original: OriginalJob, notes: list[str]) -> Fitted:
    draft = await asyncio.to_thread(copy_of, original, changes_in(request, original), notes.append)
    return await submit.with_quote(request, replace(draft, listed_name=request.text("name")))


def changes_in(request: Form, original: OriginalJob) -> CopyChanges:
    files = {_path_of(file.filename or "", original): file.file.read() for file in request.files("file")}
    for source in map(_lines, request.texts("source")[-1:]):
        if source != _source(original):
            if original.script in files:
                raise InvalidField(
                    "the script was both edited and uploaded as a file",
                    field="script",
                    fix="either edit the script or upload it",
                )
            files[original.script] = source.encode()
    inputs = request.files("input")
    return CopyChanges(
        arguments=shell_words(request.text("arguments")) if request.texts("arguments") else None,
        files=files,
        input=inputs[0].file.read() if inputs else None,
        budget_micro=max(original.core.budget_micro, BUDGET_DEFAULT_MICRO),  # The user confirms the actual price.
    )


def _path_of(name: str, original: OriginalJob) -> str:
    """Return the job path of an uploaded file, found by its name, because a browser does not send the directory."""
    paths = [path for path in original.files if path.rpartition("/")[2] == name] or [name]
    if paths[1:]:
        fix = "specify the path with quorate team copy JOB --file NAME=PATH"
        raise InvalidField(f"the job has {len(paths)} files named {name}", field="file", fix=fix)
    return paths[0]
