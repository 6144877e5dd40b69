"""The storage of `serve --here`: one unencrypted SQLite file with file chunks, cached replies and the head."""

from __future__ import annotations

import contextlib
import secrets
import sqlite3
from collections.abc import Iterator
from pathlib import Path

from quorate.crypto.digests import KEY_BYTES, blob_digest
from quorate.errors import WorldError
from quorate.hosting.head_chain import build_first_head, list_roots
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import EMPTY_FOLDER, EMPTY_FOLDER_PIECE, read_release, walk_chunks
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service_slot import ServiceHead, SlotEntry
from quorate.model.services.web import WebReply
from quorate.model.units import DIGEST_BYTES, Digest

ANSWERS_KEPT_MS = 86_400_000
SWEEP_PIECES = 2048
"""The chunks of earlier states are deleted after this many new chunks."""
_SCHEMA = """
pragma locking_mode = exclusive; pragma journal_mode = wal; pragma synchronous = normal;
create table if not exists service (secret blob, head blob);
create table if not exists pieces (digest blob primary key, piece blob);
create table if not exists answers (message blob primary key, number integer, time_ms integer, reply blob);
create table if not exists migrations (name text primary key);
"""


class HereStore:
    """The chunk store of a local service. New chunks are committed with the next head, the summary of its state."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._new = SWEEP_PIECES
        with self._guarded():
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            path.touch(0o600)
            self._db = sqlite3.connect(path, timeout=0)
            self._db.executescript(_SCHEMA)
            if (row := self._db.execute("select * from service").fetchone()) is None:
                row = (
                    secrets.token_bytes(KEY_BYTES),
                    encode(build_first_head(Digest(secrets.token_bytes(DIGEST_BYTES)))),
                )
                self._db.execute("insert into service values (?, ?)", row)
        self.key = ServiceKey(row[0])
        self.head = decode(row[1], ServiceHead)

    @contextlib.contextmanager
    def _guarded(self) -> Iterator[None]:
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            fix = "stop the other quorate serve --here with this name, or delete the file to start over"
            raise WorldError(f"{self._path}: {error}", field="name", fix=fix) from None

    def get(self, digest: Digest) -> bytes | None:
        row = self._db.execute("select piece from pieces where digest = ?", (digest,)).fetchone()
        return row[0] if row else EMPTY_FOLDER_PIECE if digest == EMPTY_FOLDER else None

    def has(self, digest: Digest) -> bool:
        found = self._db.execute("select 1 from pieces where digest = ?", (digest,)).fetchone()
        return found is not None or digest == EMPTY_FOLDER

    def put(self, piece: bytes) -> Digest:
        digest = blob_digest(piece)
        with self._guarded():
            self._new += self._db.execute("insert or ignore into pieces values (?, ?)", (digest, piece)).rowcount
        return digest

    def answer_to(self, message: Digest) -> tuple[int, WebReply] | None:
        row = self._db.execute("select number, reply from answers where message = ?", (message,)).fetchone()
        return (row[0], decode(row[1], WebReply)) if row else None

    def migrations(self) -> set[str]:
        """Return the migrations of all versions so far, including those whose releases were deleted."""
        return {name for (name,) in self._db.execute("select name from migrations")}

    def keep(self, entry: SlotEntry) -> None:
        with self._guarded(), self._db:
            self._db.execute("update service set head = ?", (encode(entry.head),))
            if (release := entry.head.release) and release != self.head.release:
                self._db.execute("insert or ignore into migrations values (?)", (read_release(self, release).migrate,))
            for message, outcome in zip(entry.slot.messages, entry.outcomes, strict=True):
                if message.origin == "visitor":
                    row = outcome.answered.message, outcome.answered.number, entry.head.time_ms, encode(outcome.reply)
                    self._db.execute("insert into answers values (?, ?, ?, ?)", row)
            if self._new >= SWEEP_PIECES:
                self._sweep(entry.head)
        self.head = entry.head

    def _sweep(self, head: ServiceHead) -> None:
        needed, self._new = set(walk_chunks(self, list_roots(head), self.has)), 0
        old = [row for row in self._db.execute("select digest from pieces") if row[0] not in needed]
        self._db.executemany("delete from pieces where digest = ?", old)
        self._db.execute("delete from answers where time_ms < ?", (head.time_ms - ANSWERS_KEPT_MS,))

    def close(self) -> None:
        self._db.close()
