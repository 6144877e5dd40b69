"""Prompts the user on the terminal, and builds command lines to suggest when a prompt is not possible."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import select
from collections.abc import Callable, Sequence

from quorate.client.formatting.units import printable
from quorate.files.file_formatting import quote_words
from quorate.files.operating_system import IS_WINDOWS, is_terminal, open_terminal
from quorate.files.user_notes import RiskyQuestion

OFFER_WAIT_S = 15
SWITCHES_OF_PUBLISH = ("--force", "--json", "--plain-run")

typed: list[str] = []
"""The current command's arguments. `sys.argv` is wrong in a warm process, which is preloaded before the command."""


def asker(*, default: bool = True) -> Callable[[str], bool] | None:
    """Return a function that asks a yes-or-no question, or None without a terminal or with --json.

    The function caches the answer to each question. An empty answer means `default`.
    """
    fd = _find_terminal()
    return None if fd is None else functools.cache(functools.partial(_is_yes, fd, default))


def offerer() -> Callable[[str], bool | None] | None:
    """Return a function that makes an offer, or None with --json, or if any standard stream is not a terminal.

    Nobody may be watching the terminal, so an offer never stops the command. The function returns None unless the
    user answers within OFFER_WAIT_S. An empty answer means no. Windows cannot wait for a line with a timeout.
    """
    return _offer if not IS_WINDOWS and _find_terminal() is not None and all(map(os.isatty, (0, 1, 2))) else None


def _offer(question: str) -> bool | None:
    with contextlib.suppress(OSError):  # A preloaded process has no controlling terminal.
        if os.tcgetpgrp(0) != os.getpgrp():  # Reading would suspend a background job.
            return None
    with contextlib.suppress(OSError):  # The terminal may have been closed.
        if select.select([0], [], [], 0)[0]:  # What was typed ahead is meant for something else, such as the shell.
            return None
        os.write(2, f"{question} [y/N, no after {OFFER_WAIT_S} s] ".encode())
        if select.select([0], [], [], OFFER_WAIT_S)[0] and (line := os.read(0, 4096)):
            return {b"y": True, b"yes": True, b"": False, b"n": False, b"no": False}.get(line.strip().lower())
        os.write(2, b"\n")
    return None


def choose(question: str, answers: Sequence[str]) -> int | None:
    """Return the index of the answer that the user picks, or None if there is no terminal or the user picks none."""
    if (fd := _find_terminal()) is None:
        return None
    numbered = {str(at): answer for at, answer in enumerate(answers, 1)}
    lines = [printable(question), *(f"  {at}  {printable(answer)}" for at, answer in numbered.items())]
    prompt = "Type a number, or press Enter to stop: "
    answer = _read_answer(fd, "\n".join((*lines, prompt)), prompt, lambda text: text in ("", *numbered))
    return int(answer) - 1 if answer else None


def selector() -> Callable[[str, Sequence[str]], set[int]] | None:
    """Return a function that asks which of some files may be public, or None without a terminal or with --json."""
    fd = _find_terminal()
    return None if fd is None else functools.partial(_select, fd)


def _select(fd: int, question: str, choices: Sequence[str]) -> set[int]:
    lines = [
        *map(printable, question.split("\n")),
        *(f"{at:3}  {printable(choice)}" for at, choice in enumerate(choices, 1)),
    ]
    prompt = 'Which may be public? Type numbers such as 1,3-5, or "all". Enter keeps all private: '
    if not choices:
        prompt = "Press Enter to go on, or Ctrl-C to stop: "
    parse = functools.partial(_parse_selection, len(choices))
    reminder = f"That is not among the choices. {prompt}"
    answer = _read_answer(fd, "\n".join((*lines, prompt)), reminder, lambda text: parse(text) is not None)
    return parse(answer) or set()


def _parse_selection(count: int, answer: str) -> set[int] | None:
    """Return the indexes that the answer selects, or None if it is not valid."""
    if answer == "all":
        return set(range(count))
    if answer in ("none", "n", "no"):
        return set()
    chosen: set[int] = set()
    for word in answer.replace(",", " ").split():
        span = re.fullmatch(r"([0-9]{1,6})(?:-([0-9]{1,6}))?", word)
        if not span or not 1 <= int(span[1]) <= int(span[2] or span[1]) <= count:
            return None
        chosen.update(range(int(span[1]) - 1, int(span[2] or span[1])))
    return chosen


def _find_terminal() -> int | None:
    return (
        None
        if "--json" in typed[: _count_own_args()]
        else next((number for number in (2, 0) if is_terminal(number)), None)
    )


def _is_yes(fd: int, default: bool, question: str) -> bool:
    default = default and not isinstance(question, RiskyQuestion)
    hint = f" [{'Y/n' if default else 'y/N'}] "
    valid = ("", "y", "yes", "n", "no")
    answer = _read_answer(
        fd,
        "\n".join(map(printable, question.split("\n"))) + hint,
        f"Please answer y or n.{hint}",
        valid.__contains__,
    )
    return answer.startswith("y") if answer else default


def _read_answer(fd: int, prompt: str, reminder: str, is_valid: Callable[[str], bool]) -> str:
    """Prompt on the descriptor's terminal until the answer is valid."""
    with open_terminal(fd) as (keyboard, screen):
        while True:
            screen.write(prompt.encode())
            if not (line := keyboard.read(4096)):
                screen.write(b"\n")
                raise KeyboardInterrupt
            if is_valid(answer := line.decode(errors="replace").strip().lower()):
                return answer
            prompt = reminder


def command_with(options: Sequence[str]) -> str:
    """Return the current command line with `options` right after the subcommand, where Quorate will parse them.

    `publish` lacks most options, so it becomes the `run --bundle` that it stands for. For any other command than `run`,
    `submit` or `quote`, return "add" followed by the options.
    """
    places = (place + 1 for place, word in enumerate(typed) if word in ("run", "submit", "quote", "publish"))
    if not (at := next(places, 0)):
        return "add " + quote_words(options)
    if typed[at - 1] != "publish":
        return command_of((*typed[:at], *options, *typed[at:]))
    bundle = at
    while typed[bundle].startswith("--"):
        bundle += 1 if "=" in typed[bundle] or typed[bundle] in SWITCHES_OF_PUBLISH else 2
    return command_of((*typed[: at - 1], "run", *options, *typed[at:bundle], "--bundle", *typed[bundle:]))


def advise_options(options: Sequence[str]) -> str:
    """Return the advice to repeat the command that makes a bundle, with further `options`."""
    places = (place + 1 for place, word in enumerate(typed) if word in ("run", "publish", "receipt"))
    if not (at := next(places, 0)):  # another command collects the results of a host
        return f"repeat the command that began the run with {quote_words(options)}"
    return f"run `{command_of((*typed[:at], *options, *typed[at:]))}`"


def command_of(words: Sequence[str]) -> str:
    return quote_words(("quorate", *words))


def _count_own_args() -> int:
    return typed.index("--") if "--" in typed else len(typed)
