"""Tries a release on a throw-away copy of a service's state: its start, what that does to the data, and some pages.

Nobody votes on a trial. It advises the owner, so it can grow stricter without a new edition (docs/adr/0164).
"""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from quorate.hosting.merkle_dag import HeldPieces, Pieces, files_under, release_of
from quorate.model.service_admin_calls import TRIAL_LINES_MAX, TrialShown
from quorate.model.service_slot import MessageOrigin, ServiceHead
from quorate.model.units import KIB, Digest
from quorate.model.web import OWN_PATHS, WebHeader, WebReply, WebRequest, header_of
from quorate.products.services.rules.admission import is_visitors_request
from quorate.products.services.rules.slot_execution import NO_RELEASE, ServiceProgram, state_of
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState

PAGES_MAX = 12
PAGE_BYTES, LINKS_MAX = 256 * KIB, 200
"""So much of a page is searched for links."""
SAID_CHARACTERS = 600
FAILURES = (500, 507)
_NO_DATA = (".log", "-wal", "-shm", "-journal")
_LINK = re.compile(r"""<a\s[^<>]{0,200}?href=["']([^"'#\s]{1,200})""")
_ERROR = re.compile(r"[\w.]{0,100}(Error|Exception|NotFound|DoesNotExist)\b")


class _Table(NamedTuple):
    """As `guest/tables.py` reports it."""

    file: str
    name: str
    rows: int
    checksum: int


class _ScratchPieces:
    """Reads through to the real pieces, and keeps new ones to itself."""

    def __init__(self, real: Pieces) -> None:
        self._real = real
        self._new = HeldPieces()

    def get(self, digest: Digest) -> bytes | None:
        return self._new.get(digest) or self._real.get(digest)

    def has(self, digest: Digest) -> bool:
        return self._new.has(digest) or self._real.has(digest)

    def put(self, piece: bytes) -> Digest:
        return self._new.put(piece)


class Trial:
    """One try of `release` after `head`, at the service `name`. The pieces of the head must stay until it ends."""

    def __init__(self, program: ServiceProgram, name: str, head: ServiceHead, release: Digest, time_ms: int) -> None:
        self._program = ServiceProgram(program.key, program.runner, _ScratchPieces(program.pieces))
        self._host = f"{name}.localhost"
        self._head = head
        self._release = release
        self._time_ms = max(time_ms, head.time_ms)
        self._harms = list[str]()
        self._warnings = list[str]()

    async def run(self) -> TrialShown:
        """Raises WorldError if this machine cannot run it now."""
        end = await self._program.start(self._head, self._release, self._time_ms)
        if end.reply.status != 200:
            return TrialShown("failed", (_text(end.reply),))
        if self._head.state_bytes and end.state.folder != self._head.state:
            await self._compare_data(end.state)
        await self._visit_pages(end.state)
        lines = (line[:SAID_CHARACTERS] for line in (*self._harms, *self._warnings))
        return TrialShown("harmful" if self._harms else "good", tuple(islice(lines, TRIAL_LINES_MAX)))

    async def _compare_data(self, state: AppState) -> None:
        before, after = await self._tables(state_of(self._head)), await self._tables(state)
        if before is None or after is None:
            self._harms.append("its start changes the state, and the rows could not be counted within --fuel")
            return
        left = {(one.file, one.name): one.rows for one in after}
        lost = {one: one.rows - left.get((one.file, one.name), one.rows) for one in before}
        if said := [f"{count:,} of {one.rows:,} in {one.name}" for one, count in lost.items() if count > 0]:
            self._harms.append(f"its start deletes rows: {', '.join(said)}")
        # A table that was renamed or split has an heir with as many rows.
        had = {(one.file, one.name): one.rows for one in before}
        gained = max((rows - had.get(key, 0) for key, rows in left.items()), default=0)
        for one in (one for one in before if one.rows and (one.file, one.name) not in left):
            told = self._harms if one.rows > gained else self._warnings
            told.append(f"its start drops the table {one.name} of {one.file} (rows: {one.rows:,})")
        if migration := self._repeated_migration():
            await self._check_repetition(migration, state, after)

    def _repeated_migration(self) -> str:
        """The option may have come from the history of a shell."""
        head, pieces = self._head, self._program.pieces
        earlier = [release_of(pieces, one).migrate for one in (head.release, head.former) if one]
        migration = release_of(pieces, self._release).migrate
        return migration if migration in earlier and self._release != head.former else ""

    async def _check_repetition(self, migration: str, state: AppState, tables: list[_Table]) -> None:
        """One that is safe to repeat does nothing in a further run. One that fails there has evidently been new."""
        head, pieces = self._head, self._program.pieces
        sizes = {path: file.size_bytes for path, file in files_under(pieces, state.folder)}
        shrunk = {path for path, file in files_under(pieces, head.state) if sizes.get(path, 0) < file.size_bytes}
        if shrunk := {path for path in shrunk if not path.endswith(_NO_DATA)} - {one.file for one in tables}:
            self._harms.append(f"{migration} has run before, and now cuts {', '.join(sorted(shrunk))}")
        migrated = replace(head, state=state.folder, state_bytes=state.size_bytes)
        again = await self._program.start(migrated, self._release, self._time_ms)
        if again.state != state and await self._tables(again.state) != tables:
            self._harms.append(f"{migration} has run before, and changes rows each time that it runs")

    async def _tables(self, state: AppState) -> list[_Table] | None:
        end = await self._get(self._release, state, OWN_PATHS + "tables", "owner")
        try:
            return msgspec.json.decode(end.reply.body, type=list[_Table])
        except (msgspec.MsgspecError, UnicodeError):
            return None

    async def _visit_pages(self, state: AppState) -> None:
        """Follows links from the first page. Of those that differ only in numbers, one stands for all."""
        paths, shapes = ["/"], {"/"}
        for path in islice(paths, PAGES_MAX):
            end = await self._get(self._release, state, path)
            if end.reply.status in FAILURES:
                await self._note_failure(path, end)
                continue
            for link in self._links(path, end.reply):
                if (shape := re.sub(r"\d+", "0", link)) not in shapes:
                    shapes.add(shape)
                    paths.append(link)

    async def _note_failure(self, path: str, end: AppEnd) -> None:
        old = (await self._get(self._head.release, state_of(self._head), path)).reply.status
        errors = list(filter(_ERROR.match, end.log.decode(errors="replace").splitlines()))
        why = errors[-1] if errors else _text(end.reply)[:200]
        if old < 500:
            self._harms.append(f"GET {path} gives {end.reply.status}, and gave {old} before: {why}")
        else:
            hint = "; --migrate MODULE:FUNCTION can make the tables" if "no such table" in why else ""
            self._warnings.append(f"GET {path} gives {end.reply.status}: {why}{hint}")

    def _links(self, path: str, reply: WebReply) -> Iterator[str]:
        found = _LINK.findall(reply.body[:PAGE_BYTES].decode("latin-1"))[:LINKS_MAX]
        folder = path.partition("?")[0].rpartition("/")[0]
        for written in (header_of(reply, "location")[:200], *found):
            link = html.unescape(written).removeprefix(f"http://{self._host}")
            target = link if link.startswith("/") else f"{folder}/{link}"
            if link and not re.match(r"//|\w+:", link) and is_visitors_request(self._request(target)):
                yield target

    def _request(self, path: str) -> WebRequest:
        return WebRequest("GET", path, (WebHeader("host", self._host), WebHeader("accept", "text/html, */*")), b"")

    async def _get(
        self, digest: Digest | None, state: AppState, path: str, origin: MessageOrigin = "visitor"
    ) -> AppEnd:
        program = self._program
        if (release := program.release(replace(self._head, release=digest))) is None:
            return AppEnd(NO_RELEASE, state)
        if release.kind == "site":
            return AppEnd(WebReply(200 if path == "/" else 503, (), b""), state)
        seed = program.key.keyed("trial seed", path.encode())
        call = AppCall(self._request(path), origin, self._head.count, self._time_ms, seed, is_read=True)
        return (await program.runner.run(release, state, [call], program.pieces))[0]


def _text(reply: WebReply) -> str:
    return " ".join(reply.body[:SAID_CHARACTERS].decode(errors="replace").split())
