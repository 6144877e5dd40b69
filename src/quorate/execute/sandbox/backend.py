"""Chooses the back end, which is the means by which this machine builds a jail.

`store` is always the folder of the native runtime, where `install.py` puts a back end if the system has none.
"""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from quorate.execute.sandbox.bubblewrap_program import PINNED_PROGRAM, diagnose_system_bubblewrap, find_bubblewrap


class JailBackend(msgspec.Struct, frozen=True):
    """The chosen back end. Code outside this package only passes it on, to the supervisor that starts the jail."""

    program: str
    """The path of bubblewrap: absolute, or relative to the base directory of the run."""


def find_backend(store: Path | None) -> JailBackend:
    """Return the back end for jails whose base directory is `store`. Raises UnsupportedMachine if there is none.

    Pass None for any other base directory. Only the system's programs are considered then.
    """
    return JailBackend(find_bubblewrap(store))


def diagnose_backend(store: Path) -> str:
    """Return why neither the system nor the store has a usable back end, or an empty string if one has."""
    return "" if os.path.exists(store / PINNED_PROGRAM) else diagnose_system_bubblewrap()


def list_backend_files(store: Path) -> list[Path]:
    """Return the files whose change makes an earlier self-test worthless. Raises UnsupportedMachine."""
    return [store / find_bubblewrap(store)]  # the system's path is absolute, and stays as it is
