"""Starts the steps that are not written in Python."""

import _signal  # type: ignore[import-not-found]  # the module signal is slow to import
import os

COMMANDS = {"r": ["Rscript"], "shell": ["bash"], "make": ["make"]}


def execute(kind: str, script: str, arguments: "list[str]") -> None:
    """Replace this process with the program of the step."""
    words = [*COMMANDS[kind], *filter(None, [script]), *arguments]
    _signal.signal(_signal.SIGPIPE, _signal.SIG_DFL)  # Python ignores it, so `sort | head` would complain
    os.execvp(words[0], words)
