"""Joins the options of `quorate run` and `quorate publish` with those of `quorate.toml`, and runs the project here."""

from __future__ import annotations

import dataclasses
import os
import select
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from msgspec.structs import replace

from quorate.cli.jobs import bundle_making
from quorate.cli.jobs.run_here import refuse_network_options
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.converters import typed_path
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import confirmation, render, standard_input
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.client.wall_clock import now_ms
from quorate.errors import BadText, ContradictoryOptions
from quorate.files.file_formatting import some
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.publishing import decisions, saved_permissions
from quorate.publishing.project_record import read_clock_ms
from quorate.publishing.saved_command import SavedCommand, edit_command, format_command, read_command, write_command
from quorate.texts.strict_parsers import moment_of, ms_of

_DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(SavedCommand)}
_PATHS = ("input", "packages_from", "out")
_OF_PROJECT = ("seed", "clock", "withhold", "private_outputs", "public_outputs")
_RIVALS = {
    "hours": ("run_seconds",),
    "run_seconds": ("hours",),
    "skip_missing": ("send_needed", "fetch", "fetch_private"),
    "send_needed": ("skip_missing",),
    "fetch": ("skip_missing",),
    "fetch_private": ("skip_missing",),
}
"""For a typed option, the saved ones that it replaces, because they cannot be used together."""
_Options = TypeVar("_Options", JobOptions, RunResultOptions)


def run_in_project(
    words: Sequence[str], options: JobOptions, result_options: RunResultOptions, key: str, output: OutputOptions
) -> int:
    """Run the program that `words` name, or else the saved command. With --save, write the command to the file."""
    is_named = bool(words or options.container or options.wasm)
    has_each = bool(result_options.each) and not result_options.bundle
    if not result_options.save:
        _save_decisions(result_options, output)
    if is_named and not result_options.save:
        bundle_making.require_local_script(options, words, has_each=has_each)
        refuse_network_options(options, key)
        return bundle_making.run_project(words, options, result_options, output, clock_ms=None)
    if result_options.save:
        _refuse_unsavable(options, key, reads_input=is_named)
    saved = read_command()
    given = _list_given(options) | _list_given(result_options)
    given = {name: str(value) if name in _PATHS else value for name, value in given.items() if name in _DEFAULTS}
    base = _choose_base(saved or SavedCommand(), words)
    if result_options.new_clock:
        base = replace(base, clock=moment_of(now_ms() // 1000 * 1000))
    command = _join(
        decisions.apply_disclosed(base, result_options.withhold, result_options.disclose), given, options.arg
    )
    text = ""
    if result_options.save:
        command = replace(command, clock=command.clock or moment_of(read_clock_ms()))
        text = "" if command == saved else format_command(command)
    elif result_options.new_clock:
        text = edit_command(base)

    # Consent to publish has no use in a run without a bundle, so nobody is asked for it then.
    used = command if result_options.bundle else replace(command, disclose=result_options.disclose)
    typed = list(saved_permissions.list_permissions(SavedCommand(program=command.program, **given)))
    saved_permissions.require_steps_inside(used)
    saved_permissions.require_permissions(used, typed, confirmation.asker(default=False))

    def on_drafted() -> None:
        if result_options.save:
            saved_permissions.remember_permissions(typed)
            if result_options.is_detached:
                render.note_field("note", "--on and --slurm are not saved, so type them for each run")
        if text:
            write_command(text)
            _announce(saved, command, is_clock_only=not result_options.save, output=output)

    options = dataclasses.replace(_apply(options, used), arg=())
    if options.input is None and options.array is None:
        _warn_of_unread_input()
        options = dataclasses.replace(options, input=Path(os.devnull))
    words = (typed_path(used.program), *used.arguments)
    bundle_making.require_local_script(options, words, has_each=has_each)
    refuse_network_options(options, key)
    return bundle_making.run_project(
        words,
        options,
        _apply(result_options, used),
        output,
        clock_ms=ms_of(used.clock) if used.clock else None,
        on_drafted=on_drafted,
    )


def _save_decisions(typed: RunResultOptions, output: OutputOptions) -> None:
    """Save the typed decisions. What the user adds to the file needs no further permission."""
    known = decisions.read_decisions().withheld if typed.withhold else ()
    decisions.save_before_run(typed.withhold, print_progress(is_json=output.json))
    added = tuple(name for name in typed.withhold if name not in known)
    permissions = saved_permissions.list_permissions(SavedCommand(withhold=added))
    saved_permissions.remember_permissions(list(permissions))


def _choose_base(saved: SavedCommand, words: Sequence[str]) -> SavedCommand:
    """Return the saved command, or a new one for the program in `words` that keeps what belongs to the project."""
    if words:
        kept = {name: getattr(saved, name) for name in _OF_PROJECT}
        return SavedCommand(program=words[0], arguments=tuple(words[1:]), **kept)
    if not saved.program:
        fix = "save your command with quorate run --save PROGRAM"
        raise BadText("missing key `program`", field=SAVED_COMMAND_FILE, fix=fix)
    return saved


def _list_given(options: JobOptions | RunResultOptions) -> dict[str, Any]:
    """Return the options that differ from their defaults, by field name."""
    values = ((field, getattr(options, field.name)) for field in dataclasses.fields(options))
    return {field.name: value for field, value in values if value != field.default}


def _refuse_unsavable(options: JobOptions, key: str, *, reads_input: bool) -> None:
    """Raise a UserError for anything that would affect this run, but not the next run from the file."""
    names = [name for name in _list_given(options) if name not in _DEFAULTS and name != "arg"]
    if names or key:
        option = names[0].rstrip("_").replace("_", "-") if names else "key"
        said = f"--{option} cannot be used with --save, which saves a script's run on this machine"
        raise ContradictoryOptions(said, field=option, fix="pass only one of them")
    saved_permissions.refuse_secret_values(options.env)
    if options.input is None:
        is_stream = reads_input and standard_input.is_redirected() and bool(os.read(0, 1))
    else:
        is_device = options.input.exists() and not options.input.is_file()
        is_stream = str(options.input) == "-" or is_device or options.input.is_relative_to("/dev")
    if is_stream:
        said = "--save cannot save standard input that comes from <, a pipe or a terminal"
        raise ContradictoryOptions(said, field="save", fix="pass a regular file with --input FILE")


def _join(base: SavedCommand, given: dict[str, Any], arguments: tuple[str, ...]) -> SavedCommand:
    """Return the command with the typed options. They replace its single values, and extend its lists."""
    values = {rival: _DEFAULTS[rival] for name in given for rival in _RIVALS.get(name, ())}
    values["seed"] = base.seed or 0
    for name, value in given.items():
        if name == "then":
            values[name] = (*base.then, *value)
        elif name == "env":
            values[name] = tuple({entry.partition("=")[0]: entry for entry in (*base.env, *value)}.values())
        elif isinstance(value, tuple):
            values[name] = tuple(dict.fromkeys((*getattr(base, name), *value)))
        else:
            values[name] = value
    return replace(base, arguments=(*base.arguments, *arguments), **values)


def _apply(options: _Options, command: SavedCommand) -> _Options:
    """Return the options with the values of the command."""
    values = {
        field.name: getattr(command, field.name) for field in dataclasses.fields(options) if field.name in _DEFAULTS
    }
    paths = {name: Path(typed_path(values[name])) for name in _PATHS if values.get(name) is not None}
    return dataclasses.replace(options, **(values | paths))


def _warn_of_unread_input() -> None:
    """Warn if a file or a pipe has data on standard input. A loop in a shell may own that data, so none is read."""
    try:
        found = os.fstat(0)
    except OSError:
        return
    watcher = select.poll()
    watcher.register(0, select.POLLIN)
    is_filled_pipe = stat.S_ISFIFO(found.st_mode) and any(events & select.POLLIN for _, events in watcher.poll(0))
    if is_filled_pipe or (stat.S_ISREG(found.st_mode) and found.st_size):
        render.note_field("warning", "a saved command does not read standard input; --input - passes it on")


def _announce(
    before: SavedCommand | None, command: SavedCommand, *, is_clock_only: bool, output: OutputOptions
) -> None:
    if before and (dropped := [name for name in before.withhold if name not in command.withhold]):
        said = f"quorate.toml no longer withholds {some(dropped)}; quorate run --save --withhold PATH adds a path"
        render.note_field("warning", said)
    if not output.json:
        what = "the new clock" if is_clock_only else "the command"
        render.note_field("saved", f"{what} in quorate.toml; quorate run repeats the command")
