"""Expands environment variables in the URLs of a project's files.

A variable may hold a secret, which would be sent to the URL's host. Variables are therefore expanded only in the files,
and with the syntax, for which the file's own tool does so.
"""

from __future__ import annotations

import os
import re


def expand_like_pip(text: str) -> str:
    return re.sub(r"\$\{([A-Z0-9_]+)\}", lambda found: os.environ.get(found[1]) or found[0], text)


def expand_like_pdm(text: str) -> str:
    return re.sub(r"\$\{(\w+)\}", lambda found: os.environ.get(found[1], found[0]), text)


def expand_like_pipenv(text: str) -> str:
    return os.path.expandvars(text)


def hide_variables(address: str) -> str:
    """Escape `${` in a remote address, so that uv expands no variable when it reads it from a requirements file."""
    return address.replace("${", "$%7B") if re.search(r"(?<!file)://", address) else address
