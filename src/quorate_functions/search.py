"""`search`: finds the files that fit a query of SQLite's FTS5, such as `river AND flood`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing

LINE_MAX = 160
HIT = "\x01"
QUERY = 'words, "phrases", AND, OR, NOT, NEAR(a b) and prefix*'


class Search:
    """Prints path, line number and first fitting line of each file, the one with the most hits first. Without files,
    each line of the input is a document. The order uses no floats, so the result is the same everywhere."""

    exact = True

    def load(self) -> None:
        import sqlite3

        self._sqlite = sqlite3
        self.call(b"ready", ["ready"], {})  # fails now if this SQLite lacks FTS5

    def call(self, data: bytes, arguments: Sequence[str], files: Mapping[str, bytes]) -> bytes:
        if not arguments:
            raise ValueError(f"the query is missing; write {QUERY}")
        documents = [(path, 1, content) for path, content in files.items()]
        documents += [("input", number, line) for number, line in enumerate(data.splitlines(), 1)]
        hits = self._hits(" ".join(arguments), documents)
        hits.sort(key=lambda hit: (-hit[2].count(HIT), hit[0], hit[1]))
        return "".join(_first_line(*hit) for hit in hits).encode()

    def _hits(self, query: str, documents: Sequence[tuple[str, int, bytes]]) -> list[tuple[str, int, str]]:
        texts = ((path, line, _text(content)) for path, line, content in documents)
        with closing(self._sqlite.connect(":memory:")) as index:
            index.execute("PRAGMA temp_store = MEMORY")
            index.execute("CREATE VIRTUAL TABLE texts USING fts5(path UNINDEXED, line UNINDEXED, text)")
            index.executemany("INSERT INTO texts VALUES (?, ?, ?)", texts)
            try:
                found = index.execute("SELECT path, line, highlight(texts, 2, ?, '') FROM texts(?)", (HIT, query))
                return found.fetchall()
            except self._sqlite.OperationalError:  # its words depend on the version, and members vote on the log
                raise ValueError(f"the query is wrong or too deep; write {QUERY}") from None


def _text(content: bytes) -> str:
    return content.decode(errors="replace").replace(HIT, " ").replace("\0", " ")


def _first_line(path: str, first: int, marked: str) -> str:
    before, _, after = marked.partition(HIT)
    begin = before.rpartition("\n")[2][-LINE_MAX // 2 :]
    line = (begin + after.partition("\n")[0].replace(HIT, ""))[:LINE_MAX].strip()
    number = first + before.count("\n")
    return f"{path}:{number}: {line}\n"
