"""Finds the variables that a workflow has set. Snakemake imports its plugins before it reads the Snakefile."""

from __future__ import annotations

import os

_AT_START = dict(os.environ)


def list_changed_variables() -> list[str]:
    """Return the names of the variables that have got a new value since Snakemake started."""
    return sorted(name for name, value in os.environ.items() if _AT_START.get(name) != value)
