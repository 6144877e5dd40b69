"""Prints the CLI's text, tables and JSON, with colour only on a terminal that supports it.

Results go to standard output, and hints and progress to standard error, so that results can be piped. `rich` is
imported only when it is needed.
"""

from __future__ import annotations

import json
import os
import re
import sys
import textwrap
from collections.abc import Iterable, Sequence
from typing import IO, TYPE_CHECKING, Any

from quorate.client.formatting.units import age as age
from quorate.client.formatting.units import duration as duration
from quorate.client.formatting.units import file_size as file_size
from quorate.client.formatting.units import money as money
from quorate.client.formatting.units import plural as plural
from quorate.client.formatting.units import printable as printable
from quorate.client.formatting.units import short as short
from quorate.client.formatting.units import size as size
from quorate.client.user_text.terminal_escapes import CONTROLS

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

FILLED_MAX = 100
"""The maximum width of wrapped text, in columns."""
PLAIN_WIDTH = 200
"""Columns to use without a terminal, so that nothing is cut off in a file."""
NOTE_NAMES = 8  # the width of the column of labels in front of notes
WORD_MAX = 16
CELL_FRAME = 2
"""The columns of padding around a cell. Tables may break words that are longer than `WORD_MAX`."""
MARKS = {
    "real": "green",
    "works": "green",
    "valid": "green",
    "completed": "green",
    "partial": "yellow",
    "simulated": "yellow",
    "absent": "dim",
    "not built": "dim",
    "failed": "red",
    "rejected": "red",
    "timed out": "red",
    "stopped": "red",
}
"""The colour of a table cell whose whole text is one of these words."""
_UNSAFE_CONTROLS = rf"(?!\x1b\[[0-9;]*m){CONTROLS}"


def say(line: str = "") -> None:
    """Print a line of the command's result to standard output."""
    print(_clean(line, sys.stdout), flush=True)


def note(line: str, end: str = "\n") -> None:
    """Print progress, a hint or a warning to standard error. If that fails, the command continues."""
    try:
        print(_clean(line, sys.stderr), end=end, file=sys.stderr, flush=True)
    except OSError:
        silence(sys.stderr)


def _clean(text: str, stream: IO[str] | None) -> str:
    """Replace control characters other than colour codes if `stream` is a terminal, so that a program or provider
    cannot send it commands, such as to set the clipboard."""
    return only_coloured(text) if stream is not None and stream.isatty() else text


def only_coloured(text: str) -> str:
    """Replace control characters other than colour codes with `?`, and reset the colour at the end."""
    text = re.sub(_UNSAFE_CONTROLS, "?", text)
    return f"{text}\x1b[0m" if "\x1b" in text else text


def note_field(name: str, text: str) -> None:
    """Print a note with the label `name` in front. On a terminal, wrap it between words."""
    line = f"{name:<{NOTE_NAMES}} {printable(text)}"
    if sys.stderr.isatty():
        margin = " " * (NOTE_NAMES + 1)
        line = textwrap.fill(line, max(40, _width(sys.stderr)), subsequent_indent=margin, break_on_hyphens=False)
    note(line)


def silence(stream: IO[str]) -> None:
    """Redirect a failed stream to /dev/null. Python would otherwise report the failure at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def say_json(plain: Any) -> None:
    """Print the result as one JSON document, with bytes in hexadecimal."""
    print(_json_text(plain, 2), flush=True)


def say_json_line(plain: Any) -> None:
    """Print a JSON document on a single line, for streamed output."""
    print(_json_text(plain, None), flush=True)


def _json_text(plain: Any, indent: int | None) -> str:
    """Serialise `plain` as JSON. Escape the lone surrogates of non-UTF-8 file names; `os.fsencode` restores them."""
    text = json.dumps(plain, indent=indent, ensure_ascii=False, default=_plain)
    return text.encode(errors="backslashreplace").decode()


def _plain(item: Any) -> Any:
    import msgspec

    return item.hex() if isinstance(item, bytes) else msgspec.to_builtins(item)


def say_bytes(data: bytes, *, before_notes: bool = False) -> None:
    """Write bytes to standard output, unchanged for a pipe or a file. Add a missing final newline on a terminal and,
    with `before_notes`, also if standard error goes to the same file."""
    write_output(data)
    end_output(data, before_notes=before_notes)


def write_output(data: bytes) -> None:
    sys.stdout.flush()
    sys.stdout.buffer.write(_clean(data.decode(errors="replace"), sys.stdout).encode() if sys.stdout.isatty() else data)
    sys.stdout.buffer.flush()


def end_output(last: bytes, *, before_notes: bool) -> None:
    if last and not last.endswith(b"\n") and (sys.stdout.isatty() or (before_notes and os.path.sameopenfile(1, 2))):
        note("")


def write_log(data: bytes) -> None:
    note(data.decode(errors="replace"), end="")


def console(stream: IO[str] | None = None) -> Console:
    """Return a `rich` console. If `stream` is not a terminal, it writes plain text, whole lines and ASCII frames."""
    from rich.console import Console

    stream = stream or sys.stdout
    if stream.isatty():
        return Console(file=stream, highlight=False, emoji=False, markup=False)
    return Console(
        file=stream, highlight=False, emoji=False, markup=False, width=PLAIN_WIDTH, no_color=True, color_system=None
    )


def wants_motion(stream: IO[str]) -> bool:
    """Return whether `stream` is a terminal that can move its cursor, as a live view requires."""
    return stream.isatty() and os.environ.get("TERM", "") not in ("", "dumb")


def say_table(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table. If the terminal is too narrow, print each row as a list of titles and values instead."""
    from rich import box
    from rich.table import Table

    stream = sys.stdout
    framed = stream.isatty()
    rows = [list(row) for row in rows]
    if framed and _least_width(titles, rows) > _width(stream):
        _say_records(titles, rows, stream)
        return
    table = Table(box=box.SIMPLE_HEAD if framed else None, pad_edge=False, padding=(0, 1))
    for index, title in enumerate(titles):
        numeric = bool(rows) and all(isinstance(row[index], int | float) for row in rows)
        table.add_column(title, justify="right" if numeric else "left", overflow="fold", header_style="bold")
    for row in rows:
        table.add_row(*(_cell(item) for item in row))
    out = console(stream)
    with out.capture() as captured:
        out.print(table)
    lines = [line.rstrip() for line in captured.get().splitlines()]
    while lines and not lines[-1]:
        lines.pop()
    for line in lines:
        print(line, file=stream)
    stream.flush()


def _width(stream: IO[str]) -> int:
    """Return the number of columns of the terminal, or `PLAIN_WIDTH` for any other stream."""
    import shutil

    return shutil.get_terminal_size((PLAIN_WIDTH, 24)).columns if stream.isatty() else PLAIN_WIDTH


def _least_width(titles: Sequence[str], rows: Sequence[Sequence[object]]) -> int:
    """Return the least table width at which no word is broken, except long ones such as digests and paths."""
    cells = ([title, *(str(row[index]) for row in rows)] for index, title in enumerate(titles))
    words = [[len(word) for cell in column for word in cell.split() if len(word) <= WORD_MAX] for column in cells]
    return sum(max(lengths, default=WORD_MAX) + CELL_FRAME for lengths in words)


def _say_records(titles: Sequence[str], rows: Sequence[Sequence[object]], stream: IO[str]) -> None:
    """Print each row as a block of lines, each with a title and its value."""
    from rich.text import Text

    names = max(map(len, titles)) + 1
    out = console(stream)
    for row in rows:
        out.print()
        for title, cell in zip(titles, row, strict=True):
            text = _cell(cell)
            for at, line in enumerate(textwrap.wrap(text.plain, max(20, _width(stream) - names))):
                out.print(Text(("" if at else title).ljust(names)).append(line, text.style))


def _cell(item: object) -> Text:
    from rich.text import Text

    text = re.sub(CONTROLS, "?", str(item))  # The text may come from any member of the network.
    return Text(text, style=MARKS.get(text, ""))


def say_wrapped(text: str) -> None:
    """Print one entry of a list: a dash and the text, wrapped to the terminal."""
    say_filled(text, "- ", "  ")


def say_field(name: str, text: str, names: int = 9) -> None:
    """Print a name and its text, wrapped to the terminal. `names` is the width of the name column."""
    say_filled(text, f"{name:<{names}} ", " " * (names + 1))


def say_filled(text: str, first: str = "", others: str = "") -> None:
    """Print text wrapped to the terminal. `first` is the prefix of the first line, and `others` that of the rest."""
    width = min(_width(sys.stdout), FILLED_MAX)
    say(textwrap.fill(text, max(len(others) + 20, width), initial_indent=first, subsequent_indent=others))


def title(text: str) -> None:
    say()
    console().print(text, style="bold")


def elapsed(milliseconds: int) -> str:
    """Format a duration in seconds, as `status` prints it: 1.4s."""
    return f"{milliseconds / 1000:.1f}s"
