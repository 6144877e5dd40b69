"""Reads which packages, indexes and repositories the user has declared public."""

from __future__ import annotations

import os

from quorate.environments.projects.uv_settings import is_same_index

VARIABLE = "QUORATE_PUBLIC_PACKAGES"
"""This variable lists the packages that are not secret, and the addresses of indexes that have only such packages."""


def read_public_words() -> list[str]:
    return os.environ.get(VARIABLE, "").replace(",", " ").split()


def is_declared_public(address: str) -> bool:
    return any(is_same_index(address, word) for word in read_public_words())
