"""An outline with the shape, range and layout of each value, for the analyses that must see a whole study."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.model.shares.study_outline import OutlineStep
from quorate.mpc.plans.circuit import Gate
from quorate.products.shares.client.studies.layouts import Layout
from quorate.products.shares.client.studies.operations import OwnedColumn


class SurveyedValue(NamedTuple):
    """Values with the same `at` are the same gate."""

    at: int
    gate: Gate
    layout: Layout


class Survey(NamedTuple):
    """The first `values` are the `columns`. Each step comes with the numbers of its results."""

    columns: Sequence[OwnedColumn]
    values: Sequence[SurveyedValue]
    steps: Sequence[tuple[OutlineStep, range]]
    outputs: Sequence[int]
