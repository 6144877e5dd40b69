"""Tells whether an ONNX model can draw random numbers. In doubt it can, so that no honest provider is accused."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import Any, TypeAlias

RANDOM = ("Bernoulli", "Multinomial", "RandomNormal", "RandomNormalLike", "RandomUniform", "RandomUniformLike")
_KEEP_ZERO = ("Identity", "Cast", "CastLike")
_UNKNOWN = ""
"""Stands for any number. It is also the name of an input that is left out."""

Parts: TypeAlias = Mapping[str, Sequence[Any]]
"""The messages of a model by their type, with those in subgraphs and functions."""


def draws_random_numbers(model: Any, parts: Parts) -> bool:
    """A seed changes nothing, because the generator of a loaded model goes on from run to run."""
    nodes = parts["NodeProto"]
    if any(node.op_type in RANDOM for node in nodes):
        return True
    # Dropout draws unless its `training_mode`, the third input, is missing or false, or its ratio is 0.
    switches = [node.input[1:3] for node in nodes if node.op_type == "Dropout" and any(node.input[2:3])]
    return bool(switches) and any(map(_perhaps_not_zero(model, parts).issuperset, switches))


def _perhaps_not_zero(model: Any, parts: Parts) -> set[str]:
    """Scopes are ignored: a name is zero only if it is so wherever it is defined."""
    copies = defaultdict(list)
    for name, source in (*_given_values(model, parts), *_computed_values(model, parts)):
        copies[source].append(name)
    found, waiting = set(), [_UNKNOWN]
    while waiting:
        found.add(name := waiting.pop())
        waiting += copies.pop(name, [])
    return found


def _given_values(model: Any, parts: Parts) -> Iterator[tuple[str, str]]:
    """Inputs, and the weights that are not zero. A job cannot replace a weight that is listed as an input too."""
    weights = {tensor.name for tensor in model.graph.initializer}
    for graph in parts["GraphProto"]:
        names = [value.name for value in graph.input if graph is not model.graph or value.name not in weights]
        names += [tensor.name for tensor in graph.initializer if not _is_zero(tensor)]
        names += [sparse.values.name for sparse in graph.sparse_initializer]
        yield from ((name, _UNKNOWN) for name in names)


def _computed_values(model: Any, parts: Parts) -> Iterator[tuple[str, str]]:
    """The outputs of nodes and the parameters of functions, each with the value that it copies."""
    parameters = defaultdict(list)
    for function in model.functions:
        parameters[function.domain, function.name].append(function.input)
    for node in parts["NodeProto"]:
        overloads = parameters[node.domain, node.op_type]
        for names in overloads:
            yield from zip_longest(names, node.input, fillvalue=_UNKNOWN)
        operator = "" if overloads else node.op_type
        if operator == "Constant" and all(one.HasField("t") and _is_zero(one.t) for one in node.attribute):
            continue
        source = node.input[0] if operator in _KEEP_ZERO and node.input else _UNKNOWN
        yield from ((name, source) for name in node.output)


def _is_zero(tensor: Any) -> bool:
    if any(size != 1 for size in tensor.dims):
        return False
    fields = ("raw_data", "int32_data", "int64_data", "uint64_data", "float_data", "double_data", "string_data")
    return not any(any(getattr(tensor, field)) for field in fields)
