"""Reads and writes `quorate.toml`: this directory's command, and the files to withhold (keep out of bundles).

The file is shared through git, so it is untrusted. It has no keys for network options, and `saved_permissions.py`
guards the keys that access anything outside the project.
"""

from __future__ import annotations

import json
import os
import re
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec

from quorate.errors import BadText, InvalidField, UnreadableFile
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.replacement import open_replacement
from quorate.files.saved_text import read_text
from quorate.texts.strict_parsers import TEXT_BYTES_MAX, ms_of, read_toml, time_text, typed

_HEADING = "# The command that `quorate run` and `quorate publish` repeat. The keys are options of `quorate run`.\n"
_LINE_CHARACTERS_MAX = 100
_CLOCK_YEARS = range(1971, 2262)
"""In any time zone, a time in these years fits into a positive 64-bit count of nanoseconds."""
_REPAIR = "correct quorate.toml, or remove it and save the command again with quorate run --save PROGRAM"
SavedWord = Literal["c-locale", "lost-files", "missing-packages", "no-network", "simulated-clock", "unsent-variables"]
"""The words of --allow that hold for every run of a script. The others are decided anew each time."""


class SavedCommand(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, rename="kebab"):
    """The content of `quorate.toml`. Most fields are options of `quorate run`, with their defaults.

    A file that only stores decisions about private data has no `program`.
    """

    program: Annotated[str, msgspec.Meta(min_length=1)] = ""
    arguments: tuple[str, ...] = ()
    then: tuple[str, ...] = ()
    file: tuple[str, ...] = ()
    dir: tuple[str, ...] = ()
    data: tuple[str, ...] = ()
    input: str | None = None
    input_type: str = ""
    output_type: str = ""
    env: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    send_needed: bool = False
    skip_missing: bool = False
    allow: tuple[SavedWord, ...] = ()
    fetch: bool = False
    fetch_private: bool = False
    runtime: str = ""
    python_version: str = ""
    packages_from: str | None = None
    package: tuple[str, ...] = ()
    as_of: str = ""
    nearest_versions: bool = False
    render_to: str = ""
    octave: bool = False
    cores: int | None = None
    hours: float | None = None
    run_seconds: float | None = None
    memory_mib: int | None = None
    fuel: int | None = None
    output_kib: int | None = None
    out: str | None = None
    exit_code: bool = False
    withhold: tuple[str, ...] = ()
    disclose: tuple[str, ...] = ()
    public_inputs: tuple[str, ...] = ()
    """The data files that the steps read without being given them, and that the author has agreed to publish."""
    public_names: tuple[str, ...] = ()
    """The files and directories that the steps only list or test, and whose names the author has agreed to publish."""
    private_outputs: tuple[str, ...] = ()
    public_outputs: tuple[str, ...] | None = None
    """The outputs that derive from withheld data, and that the author has agreed to publish."""
    seeds: str = ""
    each: str = ""
    each_row: str = ""
    seed: int | None = None
    clock: Annotated[datetime, msgspec.Meta(tz=True)] | None = None


def read_command() -> SavedCommand | None:
    """Return the saved command, or None if there is no file. Raises a UserError if the file is invalid."""
    return _parse(_read_file()) if os.path.lexists(SAVED_COMMAND_FILE) else None


def format_command(command: SavedCommand) -> str:
    """Return the text of the file. Raise InvalidField for a value that `read_command` would refuse."""
    lines = [_HEADING]
    for field in msgspec.structs.fields(command):
        if (value := getattr(command, field.name)) != field.default:
            lines.append(f"{field.encode_name} = {_format_value(value)}\n")
    text = "".join(lines)
    try:
        _parse(text)
    except BadText as error:
        message = f"the command cannot be saved, because {error.message}"
        raise InvalidField(message, field="save", limit=error.limit, fix="change that value, or omit --save") from None
    return text


def edit_command(command: SavedCommand) -> str:
    """Return the text of the file with the values of `command`. The user's comments and layout are kept."""
    import tomlkit  # Imported late, so that a run that changes nothing starts faster.

    plain_text = format_command(command)
    if (saved := read_command()) is None:
        return plain_text
    document = tomlkit.parse(_read_file())
    for field in msgspec.structs.fields(command):
        old = getattr(saved, field.name)
        new = getattr(command, field.name)
        if old and isinstance(new, tuple):
            array: Any = document[field.encode_name]
            for item in (item for item in old if item not in new):
                array.remove(item)
            array.extend(item for item in new if item not in old)
        elif old != new:
            document[field.encode_name] = tomlkit.value(_format_value(new))
    text = document.as_string()
    return text if _parse(text) == command else plain_text


def mentions_private_files() -> bool:
    """Return whether an unparsable `quorate.toml`, such as one with a merge conflict, may list files to withhold."""
    return os.path.isfile(SAVED_COMMAND_FILE) and bool(re.search("withh|-outputs", _read_file()))


def write_command(text: str) -> None:
    with open_replacement(Path(SAVED_COMMAND_FILE)) as file:
        file.write(text.encode())


def _read_file() -> str:
    if not os.path.isfile(SAVED_COMMAND_FILE):  # Opening a pipe would block.
        raise UnreadableFile("quorate.toml is not a regular file", fix="remove or rename it")
    return read_text(SAVED_COMMAND_FILE, "", TEXT_BYTES_MAX, _REPAIR)


def _parse(text: str) -> SavedCommand:
    try:
        command = typed(
            read_toml(text.encode(errors="surrogatepass"), SAVED_COMMAND_FILE), SavedCommand, SAVED_COMMAND_FILE
        )
    except BadText as error:
        error.fix = error.fix or _REPAIR
        raise
    if command.clock and command.clock.year not in _CLOCK_YEARS:
        limit = f"the years {_CLOCK_YEARS[0]} to {_CLOCK_YEARS[-1]}"
        raise BadText("the clock is out of range", field=f"{SAVED_COMMAND_FILE}: clock", limit=limit, fix=_REPAIR)
    if command.input and Path(command.input) == Path("-"):
        message = "a saved command cannot read the standard input of quorate"
        raise BadText(message, field=f"{SAVED_COMMAND_FILE}: input", fix="name a file instead")
    return command


def _format_value(value: object) -> str:
    if isinstance(value, datetime):
        return time_text(ms_of(value))
    if isinstance(value, tuple):
        items = [_format_value(item) for item in value]
        line = f"[{', '.join(items)}]"
        return line if len(line) <= _LINE_CHARACTERS_MAX else "[\n" + "".join(f"    {item},\n" for item in items) + "]"
    # TOML spells strings, numbers and booleans as JSON does, except that it forbids a bare DEL.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
