"""The sample inputs, the user's or built in, for the *inversion test*: an attempt to recover a split model's input from
what its provider sees. Built-in samples never depend on a job's input, because the test's score is public."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import prod
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import InvalidField, UserError
from quorate.execute.models.inputs import NPY, NPZ, saved_arrays, text_in
from quorate.execute.models.numpy_arrays import NamedArrays
from quorate.execute.models.signature import ModelOutline, ModelPort
from quorate.execute.models.split.worker_messages import CutModelAt
from quorate.execute.models.tokenizer import TextReader

SAMPLES_MIN, SAMPLES_MAX, OWN_ARRAYS = 16, 2000, 64


class Samples(NamedTuple):
    """Sample inputs. `marks` are the tokens of an empty text (None for arrays), and `are_own` means built-in."""

    rows: Sequence[NamedArrays]
    marks: Any
    are_own: bool


def samples_of(order: CutModelAt, outline: ModelOutline) -> Samples:
    """Parse the user's samples, or use built-in ones. A text file has one sample per line."""
    given, ports = order.samples, outline.inputs
    tokenizer = outline.metadata.get("tokenizer") or order.tokenizer.decode(errors="replace")
    try:
        if given.startswith((NPY, NPZ)) or not (given or tokenizer):
            arrays = saved_arrays(given) if given else own_arrays(ports)
            named = {ports[0].name: next(iter(arrays.values()))} if len(ports) == len(arrays) == 1 else arrays
            return Samples(rows_of(named, ports), None, not given)
        lines = list(filter(str.strip, text_in(given or order.own_texts, bool(tokenizer)).splitlines()))
        reader = TextReader(tokenizer)
        rows = [reader.tokens(line, ports).arrays for line in enough(lines)]
        return Samples(rows, reader.tokens("", ports).arrays[ports[0].name].ravel(), not given)
    except UserError as error:
        error.field = "samples" if error.field == "input" else error.field
        raise


def own_arrays(ports: Sequence[ModelPort]) -> dict[str, Any]:
    """Return built-in samples: random fields, some smooth and some rough, that resemble pictures and sounds."""
    rng, made = np.random.default_rng(0), {}
    for port in ports:
        shape = _sample_shape(port)
        if shape is None or not port.dtype.startswith("float"):
            fix = "pass real inputs: --samples FILE.npy, with one in each row"
            raise InvalidField(
                f"Quorate has no built-in samples for the input {port.name}, which is {port}, so it cannot test what "
                "the split model reveals",
                field="samples",
                fix=fix,
            )
        rough = smooth = rng.standard_normal((OWN_ARRAYS, *shape), np.float32)
        for axis in range(-min(2, len(shape)), 0):
            smooth = smooth.cumsum(axis) / shape[axis] ** 0.5
        share = rng.uniform(size=(OWN_ARRAYS, *[1] * len(shape)))
        made[port.name] = share * rough + (1 - share) * smooth
    return made


def rows_of(arrays: Mapping[str, Any], ports: Sequence[ModelPort]) -> list[NamedArrays]:
    """Split arrays with one sample per row into a list of model inputs."""
    columns = {}
    for port in ports:
        array = arrays.get(port.name, np.zeros(0))
        shape = _sample_shape(port) or (1, *array.shape[1:])
        if not array.ndim or not array.size or prod(array.shape[1:]) != prod(shape) or not port.fits(shape):
            message = f"the samples for {port.name} have the shape {list(array.shape)}, which does not fit the model"
            raise InvalidField(message, field="samples", limit=f"rows of {port}", fix="put one input into each row")
        columns[port.name] = array.astype(port.dtype).reshape(-1, *shape)
    return [dict(zip(columns, row, strict=True)) for row in enough(list(zip(*columns.values(), strict=False)))]


def enough(samples: Sequence[Any]) -> Sequence[Any]:
    if len(samples) < SAMPLES_MIN:
        raise InvalidField(
            f"the inversion test needs more than {len(samples)} samples to measure how much of the input a split "
            "model reveals",
            field="samples",
            limit=f"at least {SAMPLES_MIN}",
            fix="add more samples",
        )
    return samples[:SAMPLES_MAX]


def _sample_shape(port: ModelPort) -> tuple[int, ...] | None:
    """Return the shape of one sample, or None if it is not fixed. A variable first axis is taken as batch size 1."""
    if not port.shape:
        return None
    shape = (1 if isinstance(port.shape[0], str) else port.shape[0], *port.shape[1:])
    return None if any(isinstance(axis, str) for axis in shape) else tuple(map(int, shape))
