"""Builds in-toto statements (version 1), which make assertions about files. Bundles and case exports contain them."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.texts.strict_parsers import json_bytes

STATEMENT_TYPE = "application/vnd.in-toto+json"
"""The payload type of an envelope with a statement."""
STATEMENT_VERSION = "https://in-toto.io/Statement/v1"


def describe_file(name: str, sha256: str | None, **annotations: object) -> dict[str, object]:
    """Return in-toto's resource descriptor of a file."""
    named: dict[str, object] = {"name": name, "digest": {"sha256": sha256}}
    return named | ({"annotations": annotations} if annotations else {})


def encode_statement(subjects: Iterable[dict[str, object]], predicate_type: str, predicate: object) -> bytes:
    return json_bytes(
        {"_type": STATEMENT_VERSION, "subject": list(subjects), "predicateType": predicate_type, "predicate": predicate}
    )
