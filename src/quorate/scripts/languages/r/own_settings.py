"""Warns where the user's R takes a setting from outside the project, and so behaves differently from a job's R."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.files.user_notes import ReaderNote
from quorate.scripts.languages.r.library import ENGLISH_ORDER, ask_sort_order
from quorate.scripts.user_locale import find_user_locale

_LIKE_ENGLISH = re.compile(r"(C|POSIX|en)(?![A-Za-z])")


def warn_of_own_settings(project: Path, sent_variables: Collection[str]) -> Iterator[ReaderNote]:
    """Yield a warning for each setting that the user's R takes from outside the project."""
    profile = os.path.expanduser("~/.Rprofile")
    # R ignores the file in the home directory if the working directory has one.
    if os.path.isfile(profile) and os.path.getsize(profile) and not os.path.exists(".Rprofile"):
        text = "the job does not read your ~/.Rprofile; if the analysis depends on it, give the project a .Rprofile"
        yield ReaderNote(text, "the author's R reads ~/.Rprofile, but the job does not")
    for category in ("LC_TIME", "LC_COLLATE"):
        locale = find_user_locale(category)
        if not _LIKE_ENGLISH.match(locale):
            message = "the job's R names months and sorts text as in English"
            yield ReaderNote(f"{message}, unlike your locale {locale[:40]}", f"{message}, unlike the author's R")
            return
    if {"LC_ALL", "LC_COLLATE", "LANG"}.isdisjoint(sent_variables):
        yield from _warn_of_order(ask_sort_order(project))


def _warn_of_order(order: list[str]) -> Iterator[ReaderNote]:
    """The name of the locale does not tell the order, because that also depends on how R was built."""
    if order in ([], ENGLISH_ORDER):
        return
    message = "the job's R sorts text as in English, unlike {}, which can change the reference level of a factor"
    fix = "--env LC_COLLATE=C makes both alike" if order == sorted(order) else "state the levels in the code"
    yield ReaderNote(f"{message.format('your R')}; {fix}", message.format("the author's R"))
