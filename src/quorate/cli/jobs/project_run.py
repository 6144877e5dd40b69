"""Merges the options of `quorate run` and `quorate publish` with those in `quorate.toml`, and runs the project."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any, TypeVar, get_args

from msgspec.structs import replace

from quorate.cli.jobs import bundle_making
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.converters import local_path, typed_path
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_typed, omit_table_layout, require_honoured
from quorate.cli.terminal import confirmation, render, standard_input
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.errors import ContradictoryOptions
from quorate.files.file_formatting import some
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.model.program import NATIVE
from quorate.publishing import saved_permissions
from quorate.publishing.making import require_script, require_typed_programs
from quorate.publishing.private_data import decisions
from quorate.publishing.private_data.secret_settings import (
    SECRET_ARGUMENT,
    list_typed_arguments,
    require_no_secret_arguments,
)
from quorate.publishing.recipes import (
    DEFAULTS,
    add_typed_options,
    choose_named_command,
    choose_saved_command,
    read_fixed_clock_ms,
)
from quorate.publishing.saved_command import (
    SavedCommand,
    SavedWord,
    format_command,
    read_command,
    write_command,
)

_PATHS = ("input", "packages_from", "out")  # the options whose values are paths
_Options = TypeVar("_Options", JobOptions, RunResultOptions)


def run_in_project(
    words: Sequence[str], options: JobOptions, result_options: RunResultOptions, mode: Mode, output: OutputOptions
) -> int:
    """Run the program that `words` name, or else the saved command. With --save, write the command to the file."""
    is_saved = result_options.save or not words
    if result_options.save:
        _refuse_unsavable(options, reads_input=bool(words))
    if words:
        require_script(words[0], words[1:])
    require_typed_programs(words, options.then)
    if not result_options.save:
        _save_decisions(result_options, output)
    if not is_saved and options.runtime not in ("", NATIVE):  # not a project run
        command = SavedCommand(arguments=(*words[1:], *options.arg), then=options.then, env=options.env)
        _require_no_secret_arguments(command, options, result_options)
        return bundle_making.run_project(words, _drop_secret_argument(options), result_options, output, clock_ms=None)
    given = {name: value for name, value in list_typed(options, result_options).items() if name in DEFAULTS}
    given["allow"] = tuple(word for word in options.allow if word in get_args(SavedWord))
    base = (
        choose_saved_command(words)
        if is_saved
        else choose_named_command(words, given, print_progress(is_json=output.json))
    )
    clock_ms = read_fixed_clock_ms(base, options.allow)
    command = decisions.apply_disclosed(base, result_options.withhold, result_options.disclose)
    command = add_typed_options(command, given | {"arguments": options.arg})
    if result_options.bundle or result_options.save:
        _require_no_secret_arguments(command, options, result_options)
        options = _drop_secret_argument(options)
    saved = read_command() if result_options.save else None
    text = format_command(command) if result_options.save and command != saved else ""

    # A run without a bundle publishes nothing, so ignore the saved disclosures, which would prompt for consent.
    used = command if result_options.bundle else replace(command, disclose=result_options.disclose)
    if mode is Mode.AWAY:  # someone else may have written quorate.toml, so it cannot consent to sending files
        used = replace(used, send_needed=options.send_needed)
    typed = list(saved_permissions.list_permissions(SavedCommand(program=command.program, **given)))
    if is_saved:
        saved_permissions.require_steps_inside(used)
    saved_permissions.require_permissions(used, typed, confirmation.asker(default=False))

    def on_drafted() -> None:
        if result_options.save:
            saved_permissions.remember_permissions(typed)
            if result_options.is_detached:
                render.note_field("note", "--on and --slurm are not saved, so type them for each run")
        if text:
            write_command(text)
            _announce(saved, command, output)

    options = dataclasses.replace(_apply(options, used), arg=(), allow=tuple(sorted({*options.allow, *used.allow})))
    applied = omit_table_layout(list_typed(options)) if used.each_row else list_typed(options)
    require_honoured(mode, applied)  # the saved options may conflict with each other, or with typed ones
    if is_saved and options.input is None and options.array is None:
        is_pending = standard_input.is_pending()
        standard_input.refuse_unread("a saved command does not read it")
        if not is_pending:  # otherwise the run must show that no step wants it
            options = dataclasses.replace(options, input=Path(os.devnull))
    words = (typed_path(used.program) if is_saved else used.program, *used.arguments)
    require_script(words[0], words[1:])
    return bundle_making.run_project(
        words, options, _apply(result_options, used), output, clock_ms=clock_ms, on_drafted=on_drafted
    )


def _require_no_secret_arguments(command: SavedCommand, options: JobOptions, results: RunResultOptions) -> None:
    words = list_typed_arguments(command.arguments, command.then)
    shown = [entry for entry in command.env if results.bundle or "=" in entry]  # a bare name is saved without its value
    require_no_secret_arguments(words, options.allow, "the bundle" if results.bundle else SAVED_COMMAND_FILE, shown)


def _drop_secret_argument(options: JobOptions) -> JobOptions:
    """Remove this word of --allow once it has done its work, because a job does not know it."""
    return dataclasses.replace(options, allow=tuple(name for name in options.allow if name != SECRET_ARGUMENT))


def _save_decisions(typed: RunResultOptions, output: OutputOptions) -> None:
    """Save the typed --withhold paths, and record them as permitted, because the user added them personally."""
    known = decisions.read_decisions().withheld if typed.withhold else ()
    decisions.save_before_run(typed.withhold, print_progress(is_json=output.json))
    added = tuple(name for name in typed.withhold if name not in known)
    permissions = saved_permissions.list_permissions(SavedCommand(withhold=added))
    saved_permissions.remember_permissions(list(permissions))


def _refuse_unsavable(options: JobOptions, *, reads_input: bool) -> None:
    """Raise a UserError if the run depends on something that quorate.toml cannot store: a secret or piped input."""
    saved_permissions.refuse_secret_values(options.env)
    if options.input is None:
        is_stream = reads_input and standard_input.is_redirected() and bool(os.read(0, 1))
    else:
        is_device = options.input.exists() and not options.input.is_file()
        is_stream = str(options.input) == "-" or is_device or options.input.is_relative_to("/dev")
    if is_stream:
        message = "--save cannot save standard input that comes from <, a pipe or a terminal"
        raise ContradictoryOptions(message, field="save", fix="pass a regular file with --input FILE")


def _apply(options: _Options, command: SavedCommand) -> _Options:
    values = {
        field.name: getattr(command, field.name) for field in dataclasses.fields(options) if field.name in DEFAULTS
    }
    paths: dict[str, Any] = {
        name: Path(local_path(name, values[name])) for name in _PATHS if values.get(name) is not None
    }
    return dataclasses.replace(options, **(values | paths))


def _announce(before: SavedCommand | None, command: SavedCommand, output: OutputOptions) -> None:
    if before and (dropped := [name for name in before.withhold if name not in command.withhold]):
        message = f"quorate.toml no longer withholds {some(dropped)}; quorate run --save --withhold PATH adds a path"
        render.note_field("warning", message)
    if not output.json:
        render.note_field("saved", "the command in quorate.toml; quorate run repeats the command")
