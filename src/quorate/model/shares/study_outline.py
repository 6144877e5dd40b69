"""An outline is the short form of a study's plan, which an owner's software can explain (docs/spec/studies.md).

Each owner builds the plan from the outline, with the range checks and the suppression of small results, and accepts the
proposal only if that is the proposed plan.
"""

from typing import Annotated

import msgspec

from quorate.model.job_parts.mpc_plan import OPERANDS_MAX, OUTPUTS_MAX, STEPS_MAX, PlanConstant
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part
from quorate.model.shares.mpc_owners import OWNERS_MAX
from quorate.model.units import AMOUNT_MAX, Count, Word

MIN_ROWS = 5
"""No result of a study with an outline may rest on fewer rows."""
ATTRIBUTES_MAX = 256
EDITION = 2
"""The edition of new outlines. Those of the first edition hide no second group, and have no noise."""
EDITION_PROTOCOL = 15
EPSILON_MAX = 1000


class OutlineStep(Part, frozen=True):
    """An operation of a plan, or a routine, which stands for many such operations and may have several results."""

    operation: Word
    operands: Annotated[tuple[Count, ...], msgspec.Meta(max_length=OPERANDS_MAX)]
    attributes: Annotated[
        tuple[Annotated[int, msgspec.Meta(ge=-AMOUNT_MAX - 1, le=AMOUNT_MAX)], ...],
        msgspec.Meta(max_length=ATTRIBUTES_MAX),
    ]


class StudyNoise(Part, frozen=True):
    """Each of these `owners` adds the noise that gives its own table differential privacy."""

    epsilon_milli: Annotated[int, msgspec.Meta(ge=1, le=1000 * EPSILON_MAX)]
    owners: Annotated[tuple[Word, ...], msgspec.Meta(min_length=1, max_length=OWNERS_MAX)]


class StudyOutline(Part, frozen=True):
    """Values are numbered: first the owners' columns, then the constants, then the results of each step. An element of
    an output is suppressed if it rests on fewer than `min_rows` rows, except in a study with `noise`."""

    constants: Annotated[tuple[PlanConstant, ...], msgspec.Meta(max_length=STEPS_MAX)]
    steps: Annotated[tuple[OutlineStep, ...], msgspec.Meta(max_length=STEPS_MAX)]
    outputs: Annotated[tuple[Count, ...], msgspec.Meta(max_length=OUTPUTS_MAX)]
    min_rows: Annotated[int, msgspec.Meta(ge=MIN_ROWS, le=1 << 24)]
    edition: Annotated[int, msgspec.Meta(ge=1, le=EDITION), Since(EDITION_PROTOCOL)] = 1
    noise: Annotated[StudyNoise | None, Since(EDITION_PROTOCOL)] = None
