"""Defines shell scripts and make as a `Language`. They need only the programs that `commands.py` finds."""

from quorate.scripts.languages.record import Language, StepType
from quorate.scripts.languages.shell.files import find_files

MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
"""The names of a Makefile, in the order in which GNU make looks for them."""

SHELL = Language(
    name="shell",
    interpreter="bash|sh",
    step_types=(
        StepType(
            kind="shell",
            title="a shell script",
            suffixes=(".sh", ".bash"),
            shebang=rb"#![^\n]*[/ ](ba|da)?sh\b",
            own_command="bash",
        ),
        StepType(kind="make", title="make", suffixes=(".mk",), file_names=MAKEFILES, own_command="make -f"),
    ),
    find_files=find_files,
)
