"""Today's code can read each row and file in every form that a release may have stored."""

from __future__ import annotations

from typing import Any, Literal

import msgspec
import pytest
from tests.releases import stored_forms
from tests.releases.frozen.files import RELEASES
from tests.releases.surface.compare import lost

UNREAD_OF_RUNS = """asked{} claims[].drawn_after claims[].fuel claims[].has_ draws extra_copies first_draw
    has_exact_fuel last_draw number passed retried run_ms"""
UNREAD_OF_STANDING = """clock_ms dispute_left_ms draws dropped low_billers matche pool.operators runs_added secret
    stop.subject undelivered"""
IGNORED_FIELDS = (
    "client/batches options: .use_entrypoint ",
    "client/batches activity: .holders",
    "client/batches confirmation:",
    *(f"client/batches order: .confirm.{name}" for name in ("limits", "program", "scratch_bytes", "pool.operators")),
    *(f"client/batches confirmed run: .{name}" for name in UNREAD_OF_RUNS.split()),
    *(f"client/batches standing: .{name}" for name in UNREAD_OF_STANDING.split()),
)
"""Readers skip these fields. The stored digests of a batch's runs show whether it has used the entry point. The others
decided who got the next job of a batch, which the node does now."""


@pytest.mark.parametrize("release", sorted(path.parent.name for path in RELEASES.glob("*/stored_forms.txt")))
def test_no_stored_field_is_lost_and_no_new_one_is_required(release: str) -> None:
    frozen = (RELEASES / release / "stored_forms.txt").read_text(encoding="utf-8").splitlines()
    assert [line for line in lost(frozen, stored_forms.lines()) if not line.startswith(IGNORED_FIELDS)] == []


@pytest.mark.parametrize(
    ("later_fields", "is_kept"),
    [
        ([("paid", int | None), ("stage", Literal["open", "closed", "void"]), ("note", str, "")], True),
        ([("paid", int), ("stage", Literal["open", "closed"]), ("note", str)], False),
        ([("paid_micro", int, 0), ("stage", Literal["open", "closed"], "open")], False),
        ([("paid", str), ("stage", Literal["open", "closed"])], False),
        ([("paid", int), ("stage", Literal["open"])], False),
    ],
    ids=["wider", "new required field", "renamed", "retyped", "narrowed"],
)
def test_a_form_may_only_take_more(later_fields: list[Any], is_kept: bool) -> None:
    first = msgspec.defstruct("Row", [("paid", int), ("stage", Literal["open", "closed"])])
    later = msgspec.defstruct("Renamed", later_fields)
    assert (not lost(stored_forms.form_lines("row", first), stored_forms.form_lines("row", later))) == is_kept


def test_a_default_may_not_change() -> None:
    first, later = (msgspec.defstruct("Row", [("is_native", bool, default)]) for default in (False, True))
    changed = lost(stored_forms.form_lines("row", first), stored_forms.form_lines("row", later))
    assert changed == ["row.is_native defaults to false"]
