"""The table of all languages."""

from __future__ import annotations

import re

from quorate.scripts.languages.julia.language import JULIA
from quorate.scripts.languages.latex.language import LATEX
from quorate.scripts.languages.octave.language import OCTAVE
from quorate.scripts.languages.python.language import PYTHON
from quorate.scripts.languages.python2.language import PYTHON_2
from quorate.scripts.languages.quarto.language import QUARTO
from quorate.scripts.languages.r.language import R
from quorate.scripts.languages.shell.language import SHELL
from quorate.scripts.languages.snakemake.language import SNAKEMAKE

LANGUAGES = (PYTHON, R, JULIA, SHELL, QUARTO, SNAKEMAKE, OCTAVE, LATEX, PYTHON_2)

LANGUAGE_OF_KIND = {kind: language for language in LANGUAGES for kind in language.kinds}
COMMAND_TYPES = {one.kind: one for language in LANGUAGES if language is not PYTHON for one in language.step_types}
"""The step types that run in a separate program. The job's startup code runs Python steps itself."""
LANGUAGE_OF_PROFILE = {language.profile: language for language in LANGUAGES if language.profile}
INTERPRETER = re.compile("|".join(language.interpreter for language in LANGUAGES if language.interpreter))
