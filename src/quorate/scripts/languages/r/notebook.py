"""Recognises a Jupyter notebook for IRkernel, and finds the version of R that saved it."""

from __future__ import annotations

import re

from quorate.scripts.languages.notebook_cells import parse_notebook

_OTHER_KERNELS_OF_R = ("xr", "ark")
"""Other R kernels, whose outputs differ. IRkernel can be installed under any name, so it is recognised by exclusion."""


def is_r_notebook(content: bytes) -> bool:
    """Return whether the content is a notebook for IRkernel. Malformed content gives False, and is reported later."""
    try:
        metadata = parse_notebook(content)["metadata"]
        kernel = metadata.get("kernelspec", {})
        language = kernel.get("language") or metadata.get("language_info", {}).get("name")
        is_r = language.lower() == "r" if language else kernel.get("name") == "ir"
        return bool(is_r and kernel.get("name") not in _OTHER_KERNELS_OF_R)
    except (ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return False


def read_r_version(content: bytes) -> str:
    """Return the minor version of R that saved the notebook, such as "4.1", or an empty string.

    After the user switches kernels, the metadata may still describe another language, which is ignored.
    """
    language = parse_notebook(content)["metadata"].get("language_info", {})
    found = re.fullmatch(r"([2-9]\.\d{1,2})(\.\d{1,2})?", str(language.get("version", "")), re.ASCII)
    return found[1] if found and str(language.get("name")).lower() == "r" else ""
