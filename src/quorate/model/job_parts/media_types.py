"""Media types (RFC 6838, 4.2) of inputs and results, as the requester states them in the job. They are in lower case
and have no parameters, so that each type has one spelling. An empty string means that the type is not stated."""

from __future__ import annotations

import json
import re
from typing import Annotated, TypeAlias

import msgspec

from quorate.errors import InvalidField

Media: TypeAlias = Annotated[str, msgspec.Meta(max_length=127)]

WAV, NPY = "audio/wav", "application/x-npy"

_NAME = r"[a-z0-9][a-z0-9!#$&^_.+-]{0,62}"
_FORM = re.compile(f"{_NAME}/{_NAME}")


def require_media(text: str, field: str) -> None:
    """Raise InvalidField unless `text` is empty or a valid media type."""
    if text and not _FORM.fullmatch(text):
        raise InvalidField(
            f"{text[:40]!r} is not a valid media type",
            field=field,
            limit="type/subtype in lower case, without parameters",
            fix="use a type such as application/json",
        )


def is_of_media(data: bytes, media: str) -> bool:
    """Return whether `data` can be of this media type. Only JSON and text are checked."""
    try:
        if media == "application/json" or media.endswith("+json"):
            json.loads(data.decode())
        elif media.startswith("text/"):
            data.decode()
    except (ValueError, RecursionError):
        return False
    return True
