"""Warns where a shell script or a Makefile would behave differently in a job than on this machine.

bash and make copy the whole environment when they start, so a run cannot observe which variables they use. These
warnings therefore come from searching the text, and they can miss a use.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection, Iterator

from quorate.files.file_formatting import some
from quorate.files.user_notes import ReaderNote, note_unsent_variables
from quorate.scripts.user_locale import find_user_locale

_SHELL_VARIABLES = frozenset(
    ("HOME", "PATH", "PWD", "OLDPWD", "SHELL", "SHLVL", "TMPDIR", "TZ", "LANG", "LC_ALL", "_", "CONDA_PREFIX")
)
"""Variables that the job or its shell sets itself."""
_COMMENT = r"(?m)(^|\s)#.*$"
_USE = r"(?<!\\)\$[{(]?([A-Za-z_]\w*)"  # a reference to a variable
_ASSIGNMENT = r"(?m)(?:^[ \t]*(?:export[ \t]+)?|;[ \t]*)([A-Za-z_]\w*) *:?=(?![^\n]*\$[{(]?\1\b)"
"""An assignment that does not use the old value. make's `?=` keeps that value, so it does not match."""
_BINDING = r"\b(?:for|read(?: +-\w+)*|(?:local|declare|readonly)(?: +-\w+)*) +([A-Za-z_]\w*(?: +[A-Za-z_]\w*)*)"
_UNSORTED_FIND = r"(?m)\b(find|grep -\w*[rR]\w*) (?![^\n]*(\bsort\b|\bwc\b|-delete\b))"
_TESTS_PROGRAM = r"\b(?:which|command -v|type -[pP]) +([\w.+-]+)"
_TESTS_PERMISSIONS = r"\bstat [^\n]*%[aA]|-perm\b"
_TESTS_EXECUTABLE_BIT = r"(\[|\btest)( !)? -x |-executable\b"
_DRAWS_IN_AWK = r"\bawk [^|]*\brand\(\)"
_COLLATES = r"(?m)\b(sort|ls|comm|join)\b(?! -[nghV])|\s[\w./-]*(/\*|\*[\w.])"  # depends on the sort order


def list_used_variables(text: str) -> set[str]:
    """Return the variables that shell scripts and Makefiles seem to take from the environment."""
    code = re.sub(_COMMENT, "", text)
    bound = {name for names in re.findall(_BINDING, code) for name in names.split()}
    return set(re.findall(_USE, code)) - set(re.findall(_ASSIGNMENT, code)) - bound - _SHELL_VARIABLES


def list_shell_differences(
    text: str, sent_variables: Collection[str], *, has_tree: bool = False
) -> Iterator[ReaderNote]:
    """Yield the warnings for the text of a job's shell scripts and Makefiles. A tree has the executable bits."""
    code = re.sub(_COMMENT, "", text)
    if unsent := sorted(
        name for name in list_used_variables(text) if name in os.environ and name not in sent_variables
    ):
        yield note_unsent_variables("the script uses", unsent, f"--env {unsent[0]}")
    if re.search(_UNSORTED_FIND, code):
        yield ReaderNote(
            "a job lists directories by name, and your disk in an order of its own; `| sort` makes both alike",
            "the job lists directories by name, and the author's disk in an order of its own",
        )
    if programs := sorted(filter(shutil.which, set(re.findall(_TESTS_PROGRAM, code)))):
        branch = "if the job does not have it, it takes another branch"
        yield ReaderNote(
            f"the script tests for the program {some(programs)}; {branch} than here",
            f"the script tests for a program that the author has; {branch} than for the author",
        )
    if re.search(_TESTS_PERMISSIONS, code) or (not has_tree and re.search(_TESTS_EXECUTABLE_BIT, code)):
        message = "the script looks at the permissions of files, and a job does not get those of"
        yield ReaderNote(f"{message} yours", f"{message} the author's")
    if re.search(_DRAWS_IN_AWK, code):
        message = "a job's awk is GNU awk, and any other awk draws other random numbers"
        yield ReaderNote(message, message)
    collation = find_user_locale("LC_COLLATE")
    is_chosen = re.search(r"\bLC_(ALL|COLLATE)=(C|POSIX)\b", code)
    if not re.match(r"(C|POSIX)\b", collation) and not is_chosen and re.search(_COLLATES, code):
        text = f"a job sorts capital letters first, unlike your locale {collation[:40]}; LC_ALL=C makes both alike"
        yield ReaderNote(text, "the job's shell tools sort capital letters first, unlike those of the author")
