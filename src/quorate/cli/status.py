"""The state of each promised feature: it works, works in part, or is absent. Each is a row of `status.toml`.

`quorate doctor` shows the rows. The table `gaps` of that file sums them up for docs/status.md.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from enum import StrEnum
from importlib.resources import files
from typing import Any

import msgspec


class FeatureState(StrEnum):
    """How much of a feature works."""

    WORKS = "works"
    PARTIAL = "partial"
    ABSENT = "absent"


class FeatureKind(StrEnum):
    """How real a feature can be without special hardware."""

    REAL = "real"
    SMALL = "small"
    CHECKED = "checked"
    SIMULATED = "simulated"
    REFUSED = "refused"
    DOCUMENT = "document"


class Feature(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One row. `tests` are pytest node ids; `note` says why a feature is absent or partial."""

    id: str
    feature: str
    state: FeatureState
    kind: FeatureKind
    tests: tuple[str, ...]
    note: str

    def __post_init__(self) -> None:
        if self.state is FeatureState.ABSENT and self.tests:
            raise ValueError(f"{self.id}: absent, yet it names tests")
        if self.state is not FeatureState.ABSENT and not self.tests:
            raise ValueError(f"{self.id}: {self.state} without a test")
        if self.state is not FeatureState.WORKS and not self.note:
            raise ValueError(f"{self.id}: {self.state} without a reason")


def parse_features(table: Mapping[str, Any]) -> tuple[Feature, ...]:
    """The rows of a parsed `status.toml`. Raises ValueError for a row that breaks its own rules."""
    return tuple(msgspec.convert({"id": name, **row}, Feature) for name, row in table.items() if name != "gaps")


def load_features() -> tuple[Feature, ...]:
    """The rows of the installed package, in their order."""
    return parse_features(tomllib.loads(files(__package__).joinpath("status.toml").read_text(encoding="utf-8")))
