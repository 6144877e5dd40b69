"""Defines Python 2 as a `Language`. It has no suffix of its own: `--python-version 2.7` selects it for a .py file."""

from quorate.scripts.languages.record import Language, StepType

PYTHON_2_KIND = "python2"

PYTHON_2 = Language(
    name="Python 2",
    interpreter="",
    step_types=(
        StepType(
            kind=PYTHON_2_KIND,
            title="a script for Python 2",
            launcher="exec python2.7 -u --",
            own_command="python2.7",
            list_commands=lambda text: "python2.7",
        ),
    ),
)
