"""Defines where a project keeps its environment files, and which package lists are conda's. The pip and conda readers
share these rules, because a file that each of them left to the other would have its versions ignored."""

from __future__ import annotations

import re

BINDER_FOLDERS = ("binder", ".binder")
_CONDA_LIST = re.compile(r"(?m)^(@EXPLICIT\s*$|# *\$ conda create .*--file|[\w.-]+=\d[^=\s]*=[\w.+]+\s*(#.*)?$)")
_CONDA_PIN = re.compile(r"(?m)^[\w.-]+ *= *\d[\w.*+]*\s*(#.*)?$")
_ONLY_FOR_PIP = re.compile(r"(?m)^[ \t]*[-./]|^[^#\n]*([@;\[]|://)")


def is_conda_export(text: str) -> bool:
    """Return whether the text has the header that `conda list` writes, or a line of the form NAME=VERSION=BUILD."""
    return bool(_CONDA_LIST.search(text))


def is_conda_list(text: str) -> bool:
    """Return whether the text is a conda export, or has NAME=VERSION (invalid for pip) and no pip-only line."""
    return is_conda_export(text) or bool(_CONDA_PIN.search(text) and not _ONLY_FOR_PIP.search(text))
