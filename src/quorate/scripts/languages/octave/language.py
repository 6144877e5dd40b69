"""Defines Octave as a `Language`. Octave differs from MATLAB, so it runs a .m file only at the user's request."""

from quorate.scripts.languages.record import Language, StepType

OCTAVE_VARIABLE = "QUORATE_OCTAVE"
"""`--octave` sets this variable of the job."""

OCTAVE = Language(
    name="Octave",
    interpreter="",
    step_types=(
        StepType(
            kind="octave",
            title="a MATLAB script with --octave",
            suffixes=(".m",),
            must_be_named=True,
            launcher="exec octave-cli --no-init-file --no-history --quiet",
            own_command="octave-cli --quiet",
            list_commands=lambda text: "octave",
        ),
    ),
)
