"""Derives and parses the name of a model that an operator adds: `FAMILY-MILLIONSm-[VARIANT-]DIGEST`. It depends only on
the model's files, so all providers agree on it. The variant encodes what else a buyer needs to prepare a job."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterable

import msgspec

from quorate.execute.functions.added.families import FAMILIES
from quorate.execute.functions.added.family import Family
from quorate.execute.functions.catalogue import ADDED_RANK, CatalogueModel, PublishedFile, catalogue

HUB_PREFIX = "hf:"
NAME_LENGTH = 40
MILLIONS_MAX = 4000  # the size of the largest model, in millions of parameters
_NAME = re.compile(r"([a-z][a-z0-9]{0,6})-([1-9][0-9]{0,3})m-(?:([a-z0-9]{1,7})-)?[a-z2-7]{18,}")


def derive_name(family: Family, millions: int, variant: str, files: Iterable[PublishedFile]) -> str:
    """Return the name of the model with these files. Their digest is truncated to fill the name to NAME_LENGTH."""
    contents = msgspec.json.encode(sorted((file.path, file.sha256) for file in files))
    digest = base64.b32encode(hashlib.sha256(contents).digest()).decode().lower()
    return "-".join(filter(None, (family.word, f"{millions}m", variant, digest)))[:NAME_LENGTH]


def find_model(name: str) -> CatalogueModel | None:
    """Return the entry in Quorate's catalogue, or else one parsed from the name (without files or answer), or None."""
    if name in catalogue():
        return catalogue()[name]
    parts = _NAME.fullmatch(name) if len(name) == NAME_LENGTH else None
    if parts is None or int(parts[2]) > MILLIONS_MAX:
        return None
    family = next((item for item in FAMILIES if item.word == parts[1]), None)
    if family is None:
        return None
    try:
        needs = family.needs(int(parts[2]), parts[3] or "")
    except ValueError:
        return None
    like = catalogue()[family.like]
    return CatalogueModel(
        name=name,
        task=like.task,
        rank=ADDED_RANK,
        target=family.targets.get(parts[3] or "", like.target),
        repository="",
        revision="",
        licence="see its publisher",
        lock=like.lock,
        converted_bytes=needs.converted_bytes,
        loaded_bytes=needs.loaded_bytes,
        call_memory_bytes=needs.call_memory_bytes,
        cpu_ms_per_unit=needs.cpu_ms_per_unit,
        answer="",
        files=(),
        settings=dict(needs.settings),
    )


def names_one_model(name: str) -> bool:
    """Return whether `name` identifies a model of the catalogue, an added model or a model on Hugging Face's hub."""
    return name.startswith(HUB_PREFIX) or find_model(name) is not None
