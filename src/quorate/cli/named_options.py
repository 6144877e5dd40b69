"""Fast path for parsing `quorate run`: cyclopts gets a signature with only the options that were typed.

Processing all hundred options takes longer than sending a small job. Help and errors are left to the full parser.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, get_type_hints

from cyclopts import App, CycloptsError

from quorate.cli.command_tree import OPTIONS
from quorate.cli.options.converters import TIMES, respell
from quorate.cli.options.option_checks import spell_option
from quorate.cli.options.usage_errors import WrongUsage
from quorate.errors import QuorateError


def bind_named_options(command: Callable[..., int], words: Sequence[str]) -> partial[int] | None:
    """Return `command` bound to the parsed arguments, or None if the full parser is needed."""
    positional, *parameters = inspect.signature(command, eval_str=True).parameters.values()
    own_words = words[: words.index("--")] if "--" in words else words
    names = {word.partition("=")[0] for word in own_words if word.startswith("-")}
    options = {spell_option(option.name): option for parameter in parameters for option in _list_options(parameter)}
    if not names <= options.keys() - TIMES:  # parsing a time depends on the command's other options
        return None

    def narrowed() -> None: ...

    vars(narrowed)["__signature__"] = inspect.Signature([positional, *(options[name] for name in sorted(names))])
    reader = App(default_command=narrowed, default_parameter=OPTIONS, config=respell, help_flags=(), version_flags=())
    try:
        _, bound, _ = reader.parse_args(list(words), exit_on_error=False, print_error=False)
    except (CycloptsError, WrongUsage, QuorateError):
        return None
    return partial(command, *bound.args, **{one.name: _gather_value(one, bound.kwargs) for one in parameters})


def _list_options(parameter: inspect.Parameter) -> list[inspect.Parameter]:
    """Return the options of a parameter: one for each field if it is a dataclass, or else the parameter itself."""
    if not dataclasses.is_dataclass(parameter.default):
        return [parameter]
    fields = dataclasses.fields(parameter.default)
    hints = get_type_hints(type(parameter.default), include_extras=True)
    return [parameter.replace(name=one.name, default=one.default, annotation=hints[one.name]) for one in fields]


def _gather_value(parameter: inspect.Parameter, values: dict[str, Any]) -> Any:
    default: Any = parameter.default
    if not dataclasses.is_dataclass(type(default)):
        return values.get(parameter.name, default)
    names = (field.name for field in dataclasses.fields(default))
    return dataclasses.replace(default, **{name: values[name] for name in names if name in values})
