"""Describes in one line what is wrong with a command line."""

from __future__ import annotations

import difflib

from cyclopts import CycloptsError, MissingArgumentError, UnknownCommandError, UnknownOptionError

TAKE_PROGRAMS = {"run", "submit", "quote"}


class WrongUsage(Exception):
    """A usage error that cyclopts cannot detect, such as a missing argument that only some options make optional."""

    def __init__(self, what: str, command: str, fix: str = "") -> None:
        super().__init__(f"{what}; fix: " + (fix or f"see quorate {command} --help"))


def usage_line(error: CycloptsError) -> str:
    """Format a cyclopts error as one line, with a pointer to the help."""
    command = " ".join(("quorate", *(error.command_chain or ())))
    if isinstance(error, UnknownCommandError) and not error.command_chain and error.app and error.unused_tokens:
        # cyclopts' own message would load every command, and suggest only those that are `RootApp` instances.
        typed = error.unused_tokens[0]
        suggestion = "".join(f'. Did you mean "{name}"?' for name in difflib.get_close_matches(typed, error.app, n=1))
        return f'Unknown command "{" ".join(typed.split())}"{suggestion}; fix: see quorate --help'
    text = " ".join(str(error).split())
    text = text if text.endswith("...") else text.rstrip(".")
    if isinstance(error, MissingArgumentError) and error.argument is not None and "Did you mean" not in text:
        argument = error.argument
        positional = argument.field_info.kind is argument.field_info.POSITIONAL_OR_KEYWORD
        text = (
            "the "
            f"{'argument ' + argument.name.removeprefix('--').upper() if positional else 'option ' + argument.name} "
            "is missing"
        )
    if isinstance(error, UnknownOptionError):
        begun = error.token.keyword or error.token.value
        names = [name for argument in error.argument_collection for name in argument.names if name.startswith(begun)]
        text = f"Unknown option: {begun}. Did you mean {names[0]}?" if names else text
    if isinstance(error, UnknownOptionError) and TAKE_PROGRAMS.intersection(error.command_chain or ()):
        return f"{text}; fix: see {command} --help; put options for your program after --"
    return f"{text}; fix: see {command} --help"
