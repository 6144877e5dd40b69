"""The published description of values is current, and it is enough to read and write them. `make vectors` writes it."""

from __future__ import annotations

import contextlib
import json
import sys
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest
from tests.support.formats.byte_surgery import Edit, edited
from tests.support.formats.described_codec import Codec
from tests.support.repository import ROOT
from tests.support.value_types import value_types

from quorate.api.description import whole_description
from quorate.api.graphql.schema import schema_text
from quorate.api.openapi import document
from quorate.model.serialization.codec import Value

pytestmark = pytest.mark.slow


PUBLISHED = ROOT / "docs" / "spec" / "values.json"
VECTORS = sorted((ROOT / "tests" / "vectors" / "values").glob("*.json"))


def file_text(item: Any, depth: int = 0) -> str:
    """JSON with one field of a value to a line."""
    if not isinstance(item, dict) or depth == 4 or not item:
        return json.dumps(item)
    lines = ",\n".join(f'{" " * depth} "{key}": {file_text(inner, depth + 1)}' for key, inner in item.items())
    return f"{{\n{lines}\n{' ' * depth}}}" + ("" if depth else "\n")


def published() -> dict[Path, str]:
    return {
        PUBLISHED: file_text(whole_description(value_types())),
        PUBLISHED.with_name("openapi.json"): file_text(document()),
        PUBLISHED.with_name("schema.graphql"): schema_text(),
    }


@pytest.fixture(scope="module")
def codec() -> Codec:
    return Codec(json.loads(PUBLISHED.read_text()))


def test_the_published_description_is_current() -> None:
    assert [path.name for path, text in published().items() if path.read_text() != text] == [], "run make vectors"


def test_the_description_is_enough_to_read_and_write_every_vector(codec: Codec) -> None:
    assert len(VECTORS) == len(value_types())
    for path in VECTORS:
        for vector in json.loads(path.read_bytes())["valid"]:
            value = codec.decode(path.stem, bytes.fromhex(vector["bytes"]))
            assert value == vector["value"]
            assert codec.encode(value).hex() == vector["bytes"]


def test_the_description_is_enough_to_refuse_every_bad_vector(codec: Codec) -> None:
    accepted = []
    for path in VECTORS:
        vectors = json.loads(path.read_bytes())
        (data,) = (bytes.fromhex(item["bytes"]) for item in vectors["valid"] if item["name"] == vectors["refused_of"])
        for vector in vectors["refused"]:
            bad = edited(data, [Edit(at, gone, bytes.fromhex(new), times) for at, gone, new, times in vector["edits"]])
            with contextlib.suppress(ValueError):
                codec.decode(path.stem, bad)
                accepted.append((path.stem, vector["fault"]))
    assert accepted == []


@pytest.mark.parametrize("field", [float, int, dict[str, str], bool | str, Annotated[str, msgspec.Meta(pattern="a")]])
def test_a_field_that_cannot_be_described_is_refused(field: Any) -> None:
    with pytest.raises(TypeError, match="value"):
        whole_description([msgspec.defstruct("Odd", [("field", field)], bases=(Value,), tag="odd")])


def test_a_check_that_does_not_state_its_rules_is_refused() -> None:
    kind = msgspec.defstruct("Odd", [], bases=(Value,), tag="odd", namespace={"__post_init__": lambda self: None})
    with pytest.raises(TypeError, match="states its rules"):
        whole_description([kind])


if __name__ == "__main__":
    if sys.argv[1:] != ["--rewrite"]:
        sys.exit("usage: python -m tests.unit.model.test_schema --rewrite")
    for path, text in published().items():
        path.write_text(text)
