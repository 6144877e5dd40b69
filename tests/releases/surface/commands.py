"""The command line as lines: commands, positional arguments, flags with their words and defaults, and exit codes."""

from __future__ import annotations

import importlib
from collections.abc import Iterator
from typing import Any

SIMPLE = (bool, int, float, str)


def lines() -> Iterator[str]:
    app = _either("quorate.cli.command_tree", "quorate.api.cli_tree").app
    yield from arguments(app.meta, "quorate")
    yield from _commands(app, "quorate")
    problems = _either("quorate.api.error_codes", "quorate.api.problems")
    for row in problems.listing():
        row = row if isinstance(row, dict) else {name: getattr(row, name) for name in row.__struct_fields__}
        yield f"error {row['title']} exits with {row['exit_code']}"
        yield f"error {row['title']} has status {row['status']}"
    for name in ("OK", "VALID_SIMULATED", "UNAUTHENTICATED", "INVALID"):
        yield f"verdict {name} exits with {getattr(problems, name)}"


def _either(module: str, in_first_release: str) -> Any:
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError:
        return importlib.import_module(in_first_release)


def _commands(app: Any, path: str) -> Iterator[str]:
    yield f"command {path}"
    if app.default_command is not None:
        yield from arguments(app, path)
    for name in app:
        if not name.startswith("-"):
            yield from _commands(app[name], f"{path} {name}")


def arguments(app: Any, path: str) -> Iterator[str]:
    needed = []
    for argument in app.assemble_argument_collection():
        if not argument.parse or argument.children:
            continue
        words, is_repeated = argument.token_count()
        flags = [name for name in argument.names if name.startswith("-")]
        for flag in flags:
            is_negative = flag in argument.negatives
            yield f"command {path} takes {flag}" + (" VALUE" if words and not is_negative else "")
        # A place is known by its number, so that its name may change.
        name = flags[0] if argument.index is None else f"#{argument.index}"
        yield from [f"command {path} takes {name}"] if argument.index is not None else []
        yield from [f"command {path} repeats {name}"] if is_repeated else []
        yield from (f"command {path} knows {name}={word}" for word in argument.get_choices(force=True) or ())
        if type(default := argument.field_info.default) in SIMPLE and default != "":
            yield f"command {path} defaults {name}={default}"
        needed += [name] if argument.required else []
    yield f"command {path} needs [{' '.join(needed)}]"
