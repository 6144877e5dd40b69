"""Searches a service's log, newest first, and the failed read-only requests ("reads") that members have noted."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable

import msgspec

from quorate.errors import InvalidField
from quorate.model.services.service_reads import AskReadNotes, ReadNotes
from quorate.products.services.client.log_lines import MessageLine, lines_of_reads
from quorate.products.services.client.member_calls import ServiceMembers

MESSAGES_A_STEP = 500
NOTES_S = 3.0  # how long to wait for the members' notes of failed reads


class LogSearch(msgspec.Struct, frozen=True):
    """The result of a search of the messages in `range(start, end)`. `lines` are the matches, oldest first.
    `silent` lists the operators that did not respond, so that their failed reads were not searched.
    """

    lines: tuple[MessageLine, ...]
    start: int
    end: int
    silent: tuple[str, ...]


async def search_log(
    members: ServiceMembers,
    read_lines: Callable[[int, int], AsyncIterator[MessageLine]],
    text: str,
    last: int,
    before: int | None,
    may_continue: Callable[[int], bool],
) -> LogSearch:
    """Find the `last` most recent messages that contain `text`. With `before`, failed reads are not searched."""
    if not text.strip():
        raise InvalidField("the text to search for is empty", field="search", fix="pass a word, such as Traceback")
    wanted = text.casefold()
    count = await members.count()
    start = end = count if before is None else max(0, min(before, count))
    found = list[MessageLine]()
    while start and len(found) < last and (start == end or may_continue(start)):
        step = range(max(0, start - MESSAGES_A_STEP), start)
        matches = [line async for line in read_lines(step.start, step.stop) if _contains(line, wanted)]
        kept = matches[len(found) - last :]
        found[:0] = kept
        start = (kept[0].number or 0) if len(kept) < len(matches) else step.start
    silent: tuple[str, ...] = ()
    if before is None:
        answers, silent = await members.ask_everyone(AskReadNotes(), ReadNotes, NOTES_S)
        notes = (note for answer in answers.values() for note in answer.notes)
        found += (line for line in lines_of_reads(notes) if _contains(line, wanted))
    return LogSearch(tuple(sorted(found, key=lambda line: line.time_ms)), start, end, silent)


def _contains(line: MessageLine, wanted: str) -> bool:
    return not line.is_quiet_tick and wanted in f"{line.status} {line.request}\n{line.log}".casefold()


def describe_silence(search: LogSearch) -> str:
    """Return a warning that lists the members that did not respond, or ""."""
    if not search.silent:
        return ""
    return f"{', '.join(search.silent)} did not respond, so the failed reads noted there were not searched"
