"""Sends texts in batches, and joins their vectors in order."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from functools import partial

import msgspec

from quorate.client.formatting.units import plural
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.model.job_parts.media_types import NPY
from quorate.model.units import KIB
from quorate.products.models.client.tasks.plan import Piece, Plan, require_characters
from quorate_models.arguments import Arguments

PIECE_TEXTS = 2048  # the most texts in one job
PIECE_CHARACTERS = 200_000  # the most characters in one job
TEXTS_MAX = 500_000
OVERHEAD_CHARACTERS = 40
"""The fixed work for each text, expressed in characters, from which a job's run time is estimated."""
VECTOR_BYTES_MAX = {"npy": 4 * KIB, "json": 16 * KIB}
WIDE_VECTOR_BYTES_MAX = {"npy": 4 * KIB, "json": 26 * KIB}
"""The limits for models that providers have added, which may have up to 1,024 dimensions."""


class _Vectors(msgspec.Struct):
    vectors: list[list[float]]
    tokens: int


def plan(model: CatalogueModel, given: Sequence[str], words: tuple[str, ...], piece_size: int | None) -> Plan:
    """Plan the batches. A single string holds one text per line, or a JSON list of texts with input=json."""
    arguments = Arguments(words, {}, "input", "truncate", "format")
    arguments.choice("truncate", "no", "yes")
    form = arguments.choice("format", "npy", "json")
    in_lines = arguments.choice("input", "lines", "json") == "lines" and isinstance(given, str)
    texts = _texts(given, in_lines) if isinstance(given, str) else list(given)
    if len(texts) > TEXTS_MAX:
        raise ValueError(
            f"the input has {len(texts):,} texts, which is too many; fix: send at most {TEXTS_MAX:,} at a time"
        )
    vector_bytes = (WIDE_VECTOR_BYTES_MAX if model.is_added else VECTOR_BYTES_MAX)[form]
    pieces = []
    for start, batch in _batches(texts, min(piece_size or PIECE_TEXTS, PIECE_TEXTS)):
        data = "".join(f"{text}\n" for text in batch) if in_lines else json.dumps(batch, ensure_ascii=False)
        units, output_bytes = len(data) + OVERHEAD_CHARACTERS * len(batch), KIB + vector_bytes * len(batch)
        pieces.append(Piece(partial(bytes, data.encode()), units, output_bytes, texts_before=start))
    if not in_lines:
        words = (*(word for word in words if not word.startswith("input=")), "input=json")
    starts = [*(piece.texts_before for piece in pieces), len(texts)]

    def join(outputs: Sequence[bytes], first: int) -> Iterator[bytes]:
        counts = [starts[place + 1] - starts[place] for place in range(first, first + len(outputs))]
        return _join_arrays(outputs, counts) if form == "npy" else _join_json(outputs, counts)

    return Plan(model, plural(len(texts), "text"), words, pieces, join, NPY if form == "npy" else "")


def _texts(given: str, in_lines: bool) -> list[str]:
    if in_lines:
        return given.removesuffix("\n").split("\n") if given else []
    try:
        return msgspec.json.decode(given, type=list[str])
    except msgspec.DecodeError:
        raise ValueError('the input is not a JSON list of strings; fix: send ["one text", "another"]') from None


def _batches(texts: list[str], count_max: int) -> Iterator[tuple[int, list[str]]]:
    start = characters = 0
    for place, text in enumerate(texts):
        require_characters(len(text), PIECE_CHARACTERS)
        if place - start == count_max or characters + len(text) > PIECE_CHARACTERS:
            yield start, texts[start:place]
            start, characters = place, 0
        characters += len(text)
    yield start, texts[start:]


def _join_json(outputs: Sequence[bytes], counts: list[int]) -> Iterator[bytes]:
    tokens = 0
    for place, (output, count) in enumerate(zip(outputs, counts, strict=True)):
        part = msgspec.json.decode(output, type=_Vectors)
        if len(part.vectors) != count:
            raise ValueError
        tokens += part.tokens
        yield b"," if place else b'{"vectors":['
        yield msgspec.json.encode(part.vectors)[1:-1]
    yield b'],"tokens":%d}\n' % tokens


def _join_arrays(outputs: Sequence[bytes], counts: list[int]) -> Iterator[bytes]:
    """Concatenate .npy arrays. Each untrusted header is compared with the expected bytes instead of being parsed."""
    header_bytes = len(_npy_header(0, 0))
    width = (len(outputs[0]) - header_bytes) // (4 * counts[0])
    yield _npy_header(sum(counts), width)
    for output, count in zip(outputs, counts, strict=True):
        if not output.startswith(_npy_header(count, width)) or len(output) != header_bytes + 4 * count * width:
            raise ValueError
        yield output[header_bytes:]


def _npy_header(rows: int, width: int) -> bytes:
    fields = f"{{'descr': '<f4', 'fortran_order': False, 'shape': ({rows}, {width}), }}".ljust(117) + "\n"
    return b"\x93NUMPY\1\0" + len(fields).to_bytes(2, "little") + fields.encode()
