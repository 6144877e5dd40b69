"""Lists the runs of `--seeds` and `--each-row`, each with the directory for its results and the files that it names."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from quorate.client.batches.sweeps import (
    RUNS_MAX,
    SEED_COLUMN,
    Sweep,
    SweepRun,
    fill_columns,
    list_placeholders,
)
from quorate.client.batches.table_layout import LAYOUT_OPTIONS
from quorate.client.drafting.shell_commands import find_inline_code
from quorate.crypto.digests import digest
from quorate.errors import BadTable, InvalidField, PolicyRefused
from quorate.files.file_formatting import printable, some
from quorate.files.operating_system import is_remote_path, normal_path, relative_path, with_slashes
from quorate.model.runs.workspace import TEXT_MAX, path_problem
from quorate.scripts.excluded_files import Sieve, is_secret
from quorate.scripts.job_files import is_below, listed

if TYPE_CHECKING:
    from quorate.tables.options import ReadingOptions
    from quorate.tables.text_rows import TextRows

FIELD = "each-row"
FOLDER_LETTERS_MAX = 60
FOLDER_DIGEST_LETTERS = 12
NAME_LETTERS_MAX = 30
_PLAIN_CELL = re.compile(r"[A-Za-z0-9][A-Za-z0-9.+-]*")


def list_seed_runs(seeds: Sequence[int]) -> Sweep:
    return Sweep((SEED_COLUMN,), [SweepRun(f"seed {seed}", str(seed), (str(seed),)) for seed in seeds], has_seeds=True)


def list_row_runs(table: str, options: ReadingOptions, arguments: Sequence[str]) -> Sweep:
    """Return a run for each row of the table. Raises a UserError if a row cannot fill the `arguments`."""
    from quorate.tables.text_rows import read_text_rows  # pyarrow is slow to import

    read = read_text_rows(Path(table), options, RUNS_MAX, LAYOUT_OPTIONS)
    used = _find_used_columns(
        read, list_placeholders(arguments), table, has_stated_header=options.header_row is not None
    )
    if not read.rows:
        raise BadTable("the table has no row of data", field=table, fix="add a row below the header")
    runs = []
    numbers: dict[tuple[str, ...], int] = {}
    for number, cells in read.rows.items():
        for index in used:
            _require_argument(cells[index], f"row {number} of {table}, column {read.columns[index]}")
        folder = _name_folder([cells[index] for index in used])
        filled = fill_columns(arguments, dict(zip(read.columns, cells, strict=True)))
        if any(cells[index].startswith("-") for index in used):  # it may be the option that turns the next into code
            _refuse_cells_as_code(arguments, filled, f"row {number} of {table}")
        if (first := numbers.setdefault(tuple(filled), number)) != number:
            message = f"rows {first} and {number} give the same command, and would give the same result"
            fix = "remove one, or use a column in which they differ in the command, such as a seed"
            raise BadTable(message, field=table, fix=fix)
        label = printable(cells[0][:NAME_LETTERS_MAX])
        runs.append(SweepRun(f"row {number} ({label})" if label else f"row {number}", folder, tuple(cells)))
    return Sweep(tuple(read.columns), runs)


def refuse_placeholders_in_code(command: Sequence[str]) -> None:
    """Raise InvalidField if a cell would become part of the code that a shell or an interpreter gets as an argument."""
    if names := list_placeholders(find_inline_code(command)):
        name = names[0][:NAME_LETTERS_MAX]
        message = f"{{{name}}} stands inside code, where a cell with a quote or a semicolon would be run"
        fix = f"pass it as an argument of that code, as in sh -c 'tool \"$1\"' sh {{{name}}}; {{{{ is a plain brace"
        raise InvalidField(message, field=FIELD, fix=fix)


def _refuse_cells_as_code(arguments: Sequence[str], filled: Sequence[str], place: str) -> None:
    own = {word for typed, word in zip(arguments, filled, strict=True) if list_placeholders([typed])}
    if not own.isdisjoint(find_inline_code(filled)):
        raise BadTable("the cells would be run as code", field=place, fix="name a script, and pass the cells after it")


def _find_used_columns(read: TextRows, names: Sequence[str], table: str, *, has_stated_header: bool) -> list[int]:
    """Return the index of each column that the command names."""
    known = some([f"{{{column}}}" for column in read.columns if column], 12)
    if not names:
        message = "the command has no placeholder, so all rows would run the same"
        raise InvalidField(message, field=FIELD, fix=f"put a column into its arguments: {known}")
    for name in names:
        # A first row of numbers could be taken for the names 1, 2 and so on, and its run would be lost.
        if name.isdecimal() and not has_stated_header:
            fix = "pass --header-row 0 if the table has no header, so that its columns are numbered, or --header-row 1"
            raise BadTable(f"it is not clear whether {{{name}}} is a column's name or its number", field=table, fix=fix)
        if not name or name not in read.columns:
            message = f"the table has no column {{{name[:NAME_LETTERS_MAX]}}}, but {known} (read as: {read.form})"
            fix = "name one of these, write {{ and }} for plain braces, or pass --header-row or --separator"
            raise BadTable(message, field=table, fix=fix)
        if read.columns.count(name) > 1:
            raise BadTable(f"the table has several columns {name}", field=table, fix="rename all but one")
    return [read.columns.index(name) for name in names]


def _require_argument(cell: str, place: str) -> None:
    if "\0" in cell or len(cell) > TEXT_MAX:
        limit = f"{TEXT_MAX:,} characters, without NUL"
        raise BadTable("the cell cannot be an argument", field=place, limit=limit, fix="put its content into a file")
    if cell != cell.strip():  # it could be meant, but it is usually an accident that nobody sees
        raise BadTable(f"the cell {cell[:40]!r} begins or ends with white space", field=place, fix="remove that")


def _name_folder(cells: Sequence[str]) -> str:
    """Return the name of a row's directory. It depends on no other row, so a changed table keeps its results.

    Plain cells are joined. Other rows also get a digest, because their names alone would not tell them apart.
    """
    joined = "_".join(cells)
    is_plain = all(map(_PLAIN_CELL.fullmatch, cells if len(cells) > 1 else joined.split("_")))
    if is_plain and len(joined) <= FOLDER_LETTERS_MAX:
        return joined
    words = (re.sub(r"[^A-Za-z0-9.+-]+", "_", cell.rstrip("/").rpartition("/")[2]) for cell in cells)
    start = "_".join(words)[:FOLDER_LETTERS_MAX].strip("_.+-") or "row"
    return f"{start}-{digest('draft', msgspec.msgpack.encode(cells)).hex()[:FOLDER_DIGEST_LETTERS]}"


def add_named_files(sweep: Sweep, arguments: Sequence[str], shared: Sequence[str]) -> Sweep:
    """Give each run the files and directories that its cells name, or its own arguments, as `data/{sample}.csv` does.

    `shared` has the paths that all runs get. Raises a UserError for a file that may not be sent.
    """

    @cache  # many rows may name the same reference
    def find(text: str) -> tuple[str, ...]:
        if is_remote_path(text):
            return ()
        path = normal_path(text)
        is_named = os.path.isfile(text) or _names_directory(text)
        if not is_named or any(f"{path}/".startswith(f"{other}/") for other in shared):
            return ()
        _require_sendable(text, path)
        return (path,) if os.path.isfile(path) else _list_directory(path)

    runs = []
    for run in sweep.runs:
        cells = () if sweep.has_seeds else run.cells
        try:
            files = {path for text in (*cells, *_list_own_words(sweep, run, arguments)) for path in find(text)}
        except (InvalidField, PolicyRefused) as error:
            error.message = f"for {run.name}, {error.message}"
            error.field = sweep.option
            raise
        runs.append(msgspec.structs.replace(run, files=tuple(sorted(files))))
    return msgspec.structs.replace(sweep, runs=runs)


def _list_directory(path: str) -> tuple[str, ...]:
    """Return the files below a directory. Raises PolicyRefused if it has one that a run must not get unnamed."""
    sieve = Sieve()
    files = tuple(file.path for file in listed((), [f"./{path}"], sieve))
    if guarded := [*sieve.left_out, *(name for name in files if "/." in name)]:
        message = f"{printable(path)} has {some(guarded)}, which is hidden, or seems to hold keys"
        raise PolicyRefused(message, fix=f"move that away, or send the directory to all with --dir {printable(path)}")
    return files


def _list_own_words(sweep: Sweep, run: SweepRun, arguments: Sequence[str]) -> Iterator[str]:
    """Yield the arguments that are filled in for this run, and their values if they have the form `--name=value`."""
    for typed, word in zip(arguments, sweep.fill(arguments, run), strict=True):
        if word != typed:
            yield from (word, word.partition("=")[2])


def _names_directory(cell: str) -> bool:
    """Return whether the cell names a directory. Dots often mark a missing value, and each job has its own /tmp."""
    is_top = os.path.isabs(cell) and normal_path(cell).count("/") == 1
    return bool(cell.strip("./")) and not is_top and os.path.isdir(cell)


def _require_sendable(text: str, path: str) -> None:
    """Raise a UserError unless the job may have this file or directory. The table may come from someone else."""
    shown = printable(text[:200])
    if os.path.isabs(path) or ".." in Path(text).parts:
        fix = "run the command in a directory above the files, and name them by their paths below it"
        raise InvalidField(f"{shown} is not a relative path inside this directory", fix=fix)
    if with_slashes(text) != text:
        raise InvalidField(f"a job runs on Linux, and could not open {shown}", fix=f"write {printable(path)}")
    option = f"--{'dir' if os.path.isdir(path) else 'file'} {printable(path)}"
    target, here = os.path.realpath(path), os.path.realpath(os.getcwd())
    if not is_below(target, here):
        raise InvalidField(
            f"{shown} leads outside this directory", fix=f"copy it here, or send it to all with {option}"
        )
    if text.startswith("-"):
        raise InvalidField(f"the program would take the file {shown} for an option", fix=f"write ./{shown}")
    real = relative_path(target, here)  # a visible link may lead to a hidden file
    if any("/." in f"/{one}" or is_secret(Path(one), Path()) for one in (path, real)):
        raise PolicyRefused(f"{shown} is hidden, or seems to hold keys", fix=f"if all runs may have it, pass {option}")
    if problem := path_problem(path):
        raise InvalidField(f"the path {shown} {problem}", fix="rename it")
