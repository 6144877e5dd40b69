"""Finds the files of which a container's log says that they are missing. Only a script has a record of them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from itertools import islice

from quorate.execute.containers.layers import WORK
from quorate.files.operating_system import is_remote_path

LINES_MAX = 200
LINE_CHARACTERS_MAX = 2000
_NO_SUCH_FILE = re.compile(
    r"""([^\s'"`:]{1,300})['"]?(?:: | \()No such file|No such file or directory: ['"]([^'"\n]+)"""
)
"""Matches the name in the message of a shell, a Unix tool, R, Java or Python."""
_CANNOT = r"(?:can ?not|can't|could ?n[o']t|unable to|fail(?:ed)? to) (?:find|open|read|load|locate|access)"
_ABSENT = r"(?:does ?n[o']t exist|not found)"
_COMPLAINT = re.compile(f"No such file|{_CANNOT}|{_ABSENT}".encode(), re.IGNORECASE)
_NAME = r"""(?<![^\s'"`:(\[])([^\s'"`:()\[\]*?]{1,300}\.\w{1,10})(?![\w/])"""
_OWN_WORDS = re.compile(rf"""(?:{_CANNOT}|{_ABSENT}:)[^,;]{{0,60}}?{_NAME}|{_NAME}['"]?:? (?:file )?{_ABSENT}""", re.I)
"""Matches the name in a tool's own wording. It must have an extension, or any word of the message could be taken."""


def list_logged_names(log: bytes) -> set[str]:
    """Return the relative paths and patterns of which a log says that there is no such file."""
    names = {name.removeprefix(f"/{WORK}/") for name in _find_names(log)}
    return {name for name in names if not re.search(r"^/|\*\*|\0", name) and not is_remote_path(name)}


def _find_names(log: bytes) -> Iterator[str]:
    for line in islice(filter(_COMPLAINT.search, log.splitlines()), LINES_MAX):
        text = os.fsdecode(line[:LINE_CHARACTERS_MAX])
        if match := _NO_SUCH_FILE.search(text) or _OWN_WORDS.search(text):
            yield match[1] or match[2]
