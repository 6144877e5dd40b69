"""Finds the user's locale, which is not passed on to a job."""

from __future__ import annotations

import os


def find_user_locale(*categories: str) -> str:
    """Return the locale that the environment sets for the first of these categories that has one, such as LC_TIME.

    As in POSIX, LC_ALL overrides every category, LANG is the fallback, and an empty variable counts as unset.
    """
    return next(filter(None, map(os.environ.get, ("LC_ALL", *categories, "LANG"))), "C")
