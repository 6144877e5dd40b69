"""Writes `elements.csv`, the index beside `elements/` that lists each run with its parameters, state and price."""

from __future__ import annotations

import csv
import io
import itertools
import os
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.client.batches.records import DATABASE, Batch, BatchKind
from quorate.client.each.file_drafts import hash_file, list_result_folders
from quorate.crypto.digests import blob_digest
from quorate.files.private import make_private_folder, replace_file, world_error
from quorate.files.user_cache import cache_folder
from quorate.model.runs.step_array import ELEMENTS_FOLDER
from quorate.scripts.excluded_files import INDEX_COLUMNS

LAST_COLUMNS = ("job", "error")
_NUMBER = re.compile(r"[-+][0-9]*[.,]?[0-9]+([eE][-+]?[0-9]+)?")
_FORMULA_START = re.compile(r'(?:^|(?<=[;\t\r\n]))(?=[ "]*[-+=@])')
"""Where a spreadsheet may see a formula begin. With some regional settings, it also splits a line at semicolons."""


class IndexRow(NamedTuple):
    """A run in the index. `folder` is the name of its directory in `elements/`. `paid_micro` is None if unknown."""

    name: str
    state: str
    folder: str
    paid_micro: int | None
    cells: Sequence[str]
    job: str
    error: str


def write_index(
    results: Path, columns: Sequence[str], rows: Iterable[IndexRow], known_ns: int | None = None
) -> Path | None:
    """Write the index beside the directory `results`, and return its path. Raises WorldError.

    It replaces only an index that is still as Quorate wrote it, and otherwise takes the next free name. If the rows
    date from the time `known_ns`, and a later command has listed others, its index stays and the result is None.
    """
    content = _format_index(results, columns, rows)
    for number in itertools.count():
        path = results.with_name(f"{ELEMENTS_FOLDER}.{number}.csv" if number else f"{ELEMENTS_FOLDER}.csv")
        record = cache_folder() / "each" / f"{blob_digest(os.fsencode(os.path.realpath(path))).hex()}.index"
        if not os.path.lexists(path) or _is_unchanged(path, record):
            break
    try:
        if path.exists() and path.read_bytes() == content:
            return path
        if path.exists() and known_ns is not None and path.stat().st_mtime_ns > known_ns:
            return None
        make_private_folder(record.parent)
        results.mkdir(parents=True, exist_ok=True)
        draft = results / f".index-{os.getpid()}"  # a reader never sees half an index
        try:
            draft.write_bytes(content)
            replace_file(record, hash_file(str(draft)))
            draft.replace(path)
        finally:
            draft.unlink(missing_ok=True)
    except OSError as error:
        raise world_error(error, path, "writing") from None
    return path


def _is_unchanged(path: Path, record: Path) -> bool:
    is_readable = path.is_file() and not path.is_symlink() and os.access(path, os.R_OK)
    return is_readable and record.is_file() and record.read_bytes() == hash_file(str(path))


def _format_index(results: Path, columns: Sequence[str], rows: Iterable[IndexRow]) -> bytes:
    text = io.StringIO()
    writer = csv.writer(text)
    own = (f"{name} (table)" if name in (*INDEX_COLUMNS, *LAST_COLUMNS) else name for name in columns)
    writer.writerow((*INDEX_COLUMNS, *map(_as_text, own), *LAST_COLUMNS))
    for row in rows:
        price = "" if row.paid_micro is None else f"{row.paid_micro / 10**6:.6f}"
        folder = f"{ELEMENTS_FOLDER}/{row.folder}" if os.path.isdir(results / row.folder) else ""  # it wrote nothing
        cells = (row.name, row.state, folder, price, *row.cells, row.job, row.error)
        writer.writerow(map(_as_text, cells))
    written = text.getvalue()
    # Excel reads UTF-8 only after a byte order mark, which other readers would take for a part of the first name.
    return written.encode("ascii" if written.isascii() else "utf-8-sig", errors="replace")


def _as_text(cell: str) -> str:
    """Put an apostrophe before what a spreadsheet would run as a formula. Cells come from tables and from programs."""
    return cell if _NUMBER.fullmatch(cell) else _FORMULA_START.sub("'", cell)


def write_batch_index(batch: Batch) -> Path | None:
    """Write the batch's index, unless its results are gone or a later command has listed them. Raises WorldError."""
    order = batch.read_order()
    if not os.path.isdir(order.results):
        return None
    sweep = None if order.kind is BatchKind.FILES else batch.read_sweep()
    runs = batch.list_runs()
    payments = batch.read_payments()
    segments = batch.read_segment_jobs() if order.checkpoint_exit_code else {}
    sharers = Counter(run.job for run in runs)
    rows = []
    for run, folder in zip(runs, list_result_folders(batch), strict=True):
        jobs = {run.job, *segments.get(run.digest, ())}
        shares = [payments[job] // max(1, sharers[job]) for job in jobs if job in payments]
        error = run.read_error()
        state = run.state if run.state in ("done", "failed") else "not done"
        cells = sweep.runs[run.place].cells if sweep else ()
        paid_micro = sum(shares) if shares else None
        rows.append(IndexRow(run.file, state, folder, paid_micro, cells, run.job, error.message if error else ""))
    return write_index(
        Path(order.results), sweep.columns if sweep else (), rows, (batch.folder / DATABASE).stat().st_mtime_ns
    )
