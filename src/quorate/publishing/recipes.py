"""Makes the recipe of a run: what runs, on which files, in which runtime, and with which seed and limits.

Typed options win, then `quorate.toml`, then the defaults. The file governs only project runs.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from quorate.environments.version_options import VersionOptions, names_environment, version_options
from quorate.errors import BadText, Fix, InvalidField, Options, PolicyRefused, UserError
from quorate.files.file_formatting import printable, quote_words, some
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote
from quorate.model.demands import OLD_CLOCK
from quorate.model.program import NATIVE
from quorate.model.units import HOUR_MS, KIB, MIB
from quorate.publishing.lock_file import read_lock
from quorate.publishing.progress import Progress
from quorate.publishing.saved_command import (
    SavedCommand,
    format_command,
    mentions_private_files,
    read_command,
)
from quorate.publishing.saved_permissions import list_missing, list_permissions
from quorate.scripts.job_files import placed
from quorate.scripts.named_limits import NamedLimits, require_amount, require_amounts, require_milliseconds
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.unsupported_programs import variables_for
from quorate.texts.strict_parsers import ms_of, time_text

DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(SavedCommand)}
HOURS_MIN = 0.001
HOURS_MAX = 24
OWN_HOURS_MAX = 24 * 365
_DECISIONS = ("withhold", "public_inputs", "public_names", "private_outputs", "public_outputs")
_OF_PROJECT = ("seed", "clock")
_OF_SAVED_STEPS = ("arguments", "then", "input", "input_type", "output_type", "seeds", "each", "each_row")
_OF_DELIVERY = ("out", "exit_code", "disclose", *_DECISIONS)
_RIVALS = {
    "hours": ("run_seconds",),
    "run_seconds": ("hours",),
    "skip_missing": ("send_needed",),
    "send_needed": ("skip_missing",),
    "seeds": ("seed",),
}
"""For a typed option, the saved ones that it replaces, because they cannot be used together."""

Purpose = Literal["job", "bundle", "project"]
"""A `job` is neither saved nor published. A `bundle` holds all files that its run was given, as a request does."""


def make_recipe(command: SavedCommand, purpose: Purpose, *, is_own: bool) -> RunRequest:
    """Return the request for the command, with the defaults of its purpose. Raises a UserError.

    A run that `is_own` needs no provider, and may therefore take longer.
    """
    needed: Literal["ask", "send", "skip"] = "ask"
    if command.send_needed or command.skip_missing:
        needed = "send" if command.send_needed else "skip"
    return RunRequest(
        program=command.program,
        arguments=[_require_text("arguments", word) for word in command.arguments],
        then=[_require_text("then", step) for step in command.then],
        files=command.file,
        folders=command.dir,
        data=command.data,
        environment=dict(map(_read_variable, command.env)) | variables_for(command.render_to, command.octave),
        # Only the native runtime has a seed that survives an edit of the files, which `rerun --from` needs.
        runtime=command.runtime or ("" if purpose == "job" else NATIVE),
        cores=None if command.cores is None else require_amount("cores", command.cores),
        without=command.without,
        limits=name_limits(command, is_own=is_own),
        needed=needed,
        fetch="anywhere" if command.fetch_private else "internet" if command.fetch else "",
        seed=command.seed,
        allow=command.allow,
        is_project=purpose == "project",
        versions=_choose_versions(command),
    )


def name_limits(command: SavedCommand, *, is_own: bool) -> NamedLimits:
    """Return the limits that the command names. A run that `is_own` may take longer. Raises InvalidField."""
    limits = require_amounts(
        memory_bytes=("memory-mib", command.memory_mib, MIB),
        fuel=("fuel", command.fuel, 1),
        output_bytes=("output-kib", command.output_kib, KIB),
    )
    if command.run_seconds is not None:
        limits["run_ms"] = require_milliseconds("run-seconds", command.run_seconds)
    if command.hours is not None:
        limit_max = OWN_HOURS_MAX if is_own else HOURS_MAX
        if not HOURS_MIN <= command.hours <= limit_max:
            message = f"a time limit of {command.hours:g} hours is out of range"
            limit = f"{HOURS_MIN} to {limit_max} hours"
            raise InvalidField(message, field="hours", limit=limit, fix="pass a number of hours in this range")
        limits["run_ms"] = round(command.hours * HOUR_MS)
    return NamedLimits(**limits)


def _choose_versions(command: SavedCommand) -> VersionOptions:
    """Return the options that decide on the versions of Python and of the packages. Raises a UserError."""
    if command.python_version and not re.fullmatch(r"\d\.\d\d?", command.python_version):
        message = f"{command.python_version[:40]!r} is not a Python version of the form MAJOR.MINOR"
        raise InvalidField(message, field="python-version", fix="pass a version such as --python-version 3.8")
    takes_environment = names_environment(command.packages_from)
    source = None if command.packages_from is None or takes_environment else Path(command.packages_from)
    given = version_options(command.as_of, command.nearest_versions, source, Path(command.program).parent)
    return given._replace(python=command.python_version, packages=command.package, takes_environment=takes_environment)


def choose_saved_command(words: Sequence[str]) -> SavedCommand:
    """Return the saved command, or a new one for the program in `words` that keeps what belongs to the project."""
    saved = read_command() or SavedCommand()
    if words:
        kept = {name: getattr(saved, name) for name in (*_OF_PROJECT, *_DECISIONS)}
        return SavedCommand(program=words[0], arguments=tuple(words[1:]), **kept)
    if not saved.program:
        fix = "save your command with quorate run --save PROGRAM"
        raise BadText("missing key `program`", field=SAVED_COMMAND_FILE, fix=fix)
    return saved


def choose_named_command(words: Sequence[str], typed: Mapping[str, Any], progress: Progress) -> SavedCommand:
    """Return a command that will not be saved, with the options of `quorate.toml` that affect its results.

    Any program gets the project's seed and clock. The saved program also gets its files, packages and limits.
    """
    try:
        saved = read_command() or SavedCommand()
    except UserError as error:
        if mentions_private_files():
            raise
        progress("note", ImportantNote(f"the options of {SAVED_COMMAND_FILE} are not used: {error.message}"))
        saved = SavedCommand()
    names = list(_OF_PROJECT)
    if os.path.abspath(saved.program) == os.path.abspath(words[0]):
        options = [name for name in DEFAULTS if name not in ("program", *_OF_SAVED_STEPS, *_OF_DELIVERY)]
        # Earlier releases ran this command without the saved options, so unusable ones must not stop it.
        if obstacle := _find_obstacle(SavedCommand(**{name: getattr(saved, name) for name in options}), typed):
            message = f"only the seed and the clock of {SAVED_COMMAND_FILE} are used, because {obstacle}"
            progress("note", ImportantNote(printable(f"{message}; quorate publish uses all its options")))
        else:
            names = options
    kept = {name: getattr(saved, name) for name in names}
    command = SavedCommand(program=words[0], arguments=tuple(words[1:]), **kept)
    joined = add_typed_options(command, typed)
    used = [name for name in names if name != "clock" and kept[name] and kept[name] == getattr(joined, name)]
    if shown := [name.replace("_", "-") for name in used if name not in typed]:
        progress("options", f"{some(shown)} from {SAVED_COMMAND_FILE}")
    return command


def _find_obstacle(saved: SavedCommand, typed: Mapping[str, Any]) -> str:
    """Return why the saved options cannot be used without asking the user, or an empty string."""
    if missing := list_missing(saved, list(list_permissions(SavedCommand(**typed)))):
        return f"you have not allowed {quote_words(missing[0].words)}"
    lists = [saved.packages_from] if saved.packages_from and not names_environment(saved.packages_from) else []
    paths = [placed(name)[1] for name in (*saved.file, *saved.dir, *lists)]
    absent = [str(path) for path in paths if not path.exists()]
    absent += [name for name in saved.env if "=" not in name and _find_variable(name) is None]
    return f"{some(absent)} is missing" if absent else ""


def read_fixed_clock_ms(command: SavedCommand, allow: Collection[str]) -> int | None:
    """Return the clock that the user has fixed. Raises PolicyRefused if an earlier release may have saved it unasked.

    The file then has the heading of --save, but no run has written the common clock into the lock.
    """
    if command.clock is None:
        return None
    clock_ms = ms_of(command.clock)
    was_saved = format_command(SavedCommand()).strip().encode() in Path(SAVED_COMMAND_FILE).read_bytes()
    if was_saved and OLD_CLOCK not in allow and not any(line.common_clock_ms for line in read_lock()):
        message = f"every step would start at {time_text(clock_ms)}, a clock that an earlier release may have saved"
        seed = " and its line `seed`, which is no secret" if command.seed == 0 else ""
        way = f"delete its line `clock`{seed}, so that each step starts afresh; to keep the clock, run once with "
        raise PolicyRefused(message, field=SAVED_COMMAND_FILE, fix=Fix(way, Options(allow=[OLD_CLOCK])))
    return clock_ms


def add_typed_options(command: SavedCommand, typed: Mapping[str, Any]) -> SavedCommand:
    """Return the command with the typed options. They replace its single values, and extend its lists."""
    values = {rival: DEFAULTS[rival] for name in typed for rival in _RIVALS.get(name, ())}
    for name, value in typed.items():
        if name in ("arguments", "then"):
            values[name] = (*getattr(command, name), *value)
        elif name == "env":
            values[name] = tuple({entry.partition("=")[0]: entry for entry in (*command.env, *value)}.values())
        elif isinstance(value, tuple):
            values[name] = tuple(dict.fromkeys((*getattr(command, name), *value)))
        else:
            values[name] = value
    return replace(command, **values)


def _read_variable(entry: str) -> tuple[str, str]:
    name, equals, value = _require_text("env", entry).partition("=")
    if not name:
        raise InvalidField("the environment variable has no name", field="env", fix="pass --env NAME=value")
    found = value if equals else _find_variable(name)
    if found is None:
        message = f"the environment variable {name[:40]} is not set in this shell"
        raise InvalidField(message, field="env", fix="pass --env NAME=value")
    return name, _require_text("env", found)


def _find_variable(name: str) -> str | None:
    """Return the user's value of a variable. That of an R script may be in .Renviron."""
    from quorate.scripts.settings.file_variables import read_renviron  # few commands name a variable

    return os.environ[name] if name in os.environ else read_renviron().get(name)


def _require_text(option: str, word: str) -> str:
    try:
        word.encode()
    except UnicodeEncodeError:
        message = "the value contains bytes that are not valid UTF-8"
        raise InvalidField(message, field=option, fix="send these bytes in a file") from None
    return word
