"""Defines Python as a `Language`.

Python has no `find_needs`, because `scripts/steps/locking.py` chooses between wheels and conda-forge for its packages.
`entry_points.is_python` also recognises modules, directories and files without a suffix.
"""

from quorate.scripts.languages.record import Language, StepType

PYTHON = Language(
    name="Python",
    interpreter=r"python(3(\.\d+)?)?",
    step_types=(
        StepType(kind="python", title="a Python script", suffixes=(".py", ".pyw")),
        StepType(kind="notebook", title="a notebook", suffixes=(".ipynb",)),
        StepType(kind="module", title="a Python module"),
        StepType(kind="function", title="a Python function"),
    ),
)
