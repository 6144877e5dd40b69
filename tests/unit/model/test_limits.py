"""Every field that others fill has a limit, because a node quotes what it was sent, and a transaction that is too large
for the ledger helps nobody."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any, get_args, get_origin, get_type_hints

import pytest
from tests.support.value_types import is_of_today, value_types

from quorate.model.serialization.codec import Part

pytestmark = pytest.mark.slow


CONTENTS = frozenset({
    "ArrayInput", "ArrayLog", "CallArgument", "CallOutcome", "CallWorld", "DeployOrder", "ElementOutcome",
    "JobKeyFile", "JobSecrets", "Log", "Output", "RunFile", "RunInput", "StateChange", "Submission", "UncheckedOutput",
})  # fmt: skip
"""What is in blobs and submissions. These are limited as a whole, and never quoted."""


def kinds() -> Iterator[type]:
    yield from value_types()
    yield from (part for part in Part.__subclasses__() if is_of_today(part))


def unlimited(hint: Any, limited: bool = False) -> bool:
    """Whether values of this type can have any length."""
    if get_origin(hint) is Annotated:
        plain, *notes = get_args(hint)
        return unlimited(plain, any(getattr(note, "max_length", None) is not None for note in notes))
    parts = get_args(hint)
    if hint in (bytes, str) or (get_origin(hint) is tuple and Ellipsis in parts):
        return not limited or any(map(unlimited, parts))
    return any(unlimited(part) for part in parts if not isinstance(part, str))


def fields_without_limit(kind: type) -> list[str]:
    return [name for name, hint in get_type_hints(kind, include_extras=True).items() if unlimited(hint)]


def test_every_field_has_a_limit() -> None:
    found = {kind.__name__: fields for kind in kinds() if (fields := fields_without_limit(kind))}
    assert {name: fields for name, fields in found.items() if name not in CONTENTS} == {}
    assert set(found) == CONTENTS, "these have limits now"


@pytest.mark.parametrize(
    ("hint", "expected"),
    [
        (bytes, True),
        (bytes | None, True),
        (tuple[int, ...], True),
        (tuple[int, int], False),
        (Annotated[tuple[bytes, ...], "no limit"], True),
        (int, False),
    ],
)
def test_a_field_without_a_limit_is_noticed(hint: Any, expected: bool) -> None:
    assert unlimited(hint) is expected
