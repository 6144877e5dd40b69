"""Loads the state of each feature for `quorate doctor`.

`make docs` generates `features.json` from `tests/features.toml`, which also names the tests of each feature.
"""

from __future__ import annotations

from enum import StrEnum
from importlib.resources import files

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
    """One feature. `note` explains why it is absent or partial."""

    id: str
    feature: str
    state: FeatureState
    kind: FeatureKind
    note: str


def load_features() -> tuple[Feature, ...]:
    """Return the features of the installed package, in the order of their ids."""
    return msgspec.json.decode(files(__package__).joinpath("features.json").read_bytes(), type=tuple[Feature, ...])
