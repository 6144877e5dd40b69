"""Reads tests/features.toml, which lists each feature with its state and its tests."""

import tomllib

import msgspec
from tests.support.repository import ROOT

from quorate.cli.doctor.command import Feature, FeatureState


class FeatureRow(Feature, frozen=True, kw_only=True):
    """A feature with the pytest node ids of its tests."""

    tests: tuple[str, ...]
    waits_for: str = ""

    def __post_init__(self):
        if self.state is FeatureState.ABSENT and self.tests:
            raise ValueError(f"{self.id}: absent, yet it names tests")
        if self.state is not FeatureState.ABSENT and not self.tests:
            raise ValueError(f"{self.id}: {self.state} without a test")
        if self.state is not FeatureState.WORKS and not self.note:
            raise ValueError(f"{self.id}: {self.state} without a reason")


def read_table():
    return tomllib.loads((ROOT / "tests" / "features.toml").read_text(encoding="utf-8"))


def parse_rows(table):
    """Return the rows of the parsed table. Raise an error for a row that breaks its own rules."""
    rows = {name: row for name, row in table.items() if name not in ("tiers", "gaps")}
    return tuple(msgspec.convert({"id": name, **row}, FeatureRow) for name, row in rows.items())


def load_rows():
    return parse_rows(read_table())
