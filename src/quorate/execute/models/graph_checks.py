"""Parses an ONNX file, and refuses what no job may use: weights in other files, and non-standard operators."""

from __future__ import annotations

import runpy
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from importlib.util import find_spec
from itertools import zip_longest
from pathlib import Path
from typing import Any, TypeAlias

from google.protobuf.message import DecodeError, Message

from quorate.errors import ExternalWeights, MissingExtra, NotAModel, UnsupportedOperator
from quorate.execute.models.signature import ModelOutline, ModelPort
from quorate.model.runs.tensors import NUMBER_BYTES, TENSORS_MAX

DOMAINS = ("", "ai.onnx", "ai.onnx.ml")
VENDOR = ("com.microsoft", "com.ms.")
"""Domain prefixes of onnxruntime's own operators, which take precedence over a model's function of the same name."""
EXPORT_AGAIN = "export the model again, with standard operators only"

RANDOM = ("Bernoulli", "Multinomial", "RandomNormal", "RandomNormalLike", "RandomUniform", "RandomUniformLike")
_KEEP_ZERO = ("Identity", "Cast", "CastLike")  # operators whose output is zero if their input is
_UNKNOWN = ""
"""The name that represents an arbitrary value. ONNX also uses it for an omitted input."""

Parts: TypeAlias = Mapping[str, Sequence[Any]]
"""A model's protobuf messages by type name, including those in subgraphs and functions."""


def _schema() -> dict[str, Any]:
    """Load ONNX's protobuf types from their own file, because importing the whole package takes a second."""
    package = find_spec("onnx")
    if package is None or package.origin is None:
        raise MissingExtra("onnx", "models")
    return runpy.run_path(str(Path(package.origin).with_name("onnx_ml_pb2.py")))


_SCHEMA = _schema()
_DTYPES = {
    getattr(_SCHEMA["TensorProto"], {"float32": "FLOAT", "float64": "DOUBLE"}.get(name, name.upper())): name
    for name in NUMBER_BYTES
}


def parsed_model(data: bytes) -> Any:
    """Parse a `ModelProto` without reading any other file. Raise NotAModel if the data is invalid."""
    model = _SCHEMA["ModelProto"]()
    try:
        model.ParseFromString(data)
    except (DecodeError, UnicodeDecodeError):
        model.Clear()
    if not (model.ir_version and model.graph.output):
        raise NotAModel("the file is not an ONNX model, or it is truncated", field="model", fix="export it as .onnx")
    return model


def outline_of_model(model: Any) -> ModelOutline:
    """Check a model and return its outline. Raise ExternalWeights, UnsupportedOperator or NotAModel."""
    own = {(item.domain, item.name) for item in model.functions if not _text(item.domain).startswith(VENDOR)}
    parts = defaultdict(list)
    for kind, part in _parts(model):
        if kind == "TensorProto" and (part.external_data or part.data_location):
            fix = "if you trust the model, save it as one file: onnx.save(onnx.load('in.onnx'), 'whole.onnx')"
            raise ExternalWeights(
                f"the weights {part.name[:80]!r} are stored in another file, which is not supported",
                field="model",
                fix=fix,
            )
        if kind == "NodeProto" and (part.domain, part.op_type) not in own:
            _require_standard(_text(part.domain), _text(part.op_type))
        parts[kind].append(part)
    weights = {tensor.name for tensor in model.graph.initializer}
    return ModelOutline(
        inputs=_ports([value for value in model.graph.input if value.name not in weights]),
        outputs=_ports(model.graph.output),
        metadata={_text(entry.key): _text(entry.value) for entry in model.metadata_props},
        is_random=draws_random_numbers(model, parts),
    )


def _parts(message: Any) -> Iterator[tuple[str, Any]]:
    """Yield every nested message with its type name, including those in subgraphs, attributes and functions."""
    kind = message.DESCRIPTOR.name
    yield kind, message
    for field, inner in () if kind in ("TensorProto", "ValueInfoProto") else message.ListFields():
        if field.message_type is not None:
            for item in (inner,) if isinstance(inner, Message) else inner:
                yield from _parts(item)


def _text(value: str | bytes) -> str:
    """Return a string field. Raise NotAModel for invalid UTF-8, which protobuf returns as bytes."""
    if isinstance(value, bytes):
        raise NotAModel("a name in the model is not UTF-8", field="model", fix="export it again")
    return value


def _require_standard(domain: str, name: str) -> None:
    if domain not in DOMAINS:
        shown = f"{domain}.{name}"[:80]
        raise UnsupportedOperator(
            f"the operator {shown!r} is not in the ONNX standard", field="model", fix=EXPORT_AGAIN
        )


def _ports(values: Any) -> tuple[ModelPort, ...]:
    if len(values) > TENSORS_MAX:
        raise NotAModel(
            f"the model has {len(values)} inputs or outputs, which is too many", field="model", limit=str(TENSORS_MAX)
        )
    return tuple(map(_port, values))


def _port(value: Any) -> ModelPort:
    tensor = value.type.tensor_type
    if tensor.elem_type not in _DTYPES:
        fix = "export it with arrays of numbers as inputs and outputs (skl2onnx: zipmap=False)"
        raise NotAModel(
            f"the model's input or output {value.name[:80]!r} is not an array of plain numbers", field="model", fix=fix
        )
    shape = tuple(
        axis.dim_value if axis.HasField("dim_value") and axis.dim_value >= 0 else _text(axis.dim_param) or "?"
        for axis in tensor.shape.dim
    )
    return ModelPort(_text(value.name), _DTYPES[tensor.elem_type], shape if tensor.HasField("shape") else None)


def draws_random_numbers(model: Any, parts: Parts) -> bool:
    """Return whether a model may draw random numbers. If in doubt return True, so that no honest provider is accused.

    Even a model with a seed differs between runs, because its generator keeps its state while it is loaded.
    """
    nodes = parts["NodeProto"]
    if any(node.op_type in RANDOM for node in nodes):
        return True
    # Dropout is random unless its `training_mode`, the third input, is missing or false, or its ratio is 0.
    switches = [node.input[1:3] for node in nodes if node.op_type == "Dropout" and any(node.input[2:3])]
    return bool(switches) and any(map(_perhaps_not_zero(model, parts).issuperset, switches))


def _perhaps_not_zero(model: Any, parts: Parts) -> set[str]:
    """Return the names that may be nonzero. Scopes are ignored: a name is zero only if all its definitions are."""
    copies = defaultdict(list)
    for name, source in (*_given_values(model, parts), *_computed_values(model, parts)):
        copies[source].append(name)
    found, waiting = set(), [_UNKNOWN]
    while waiting:
        found.add(name := waiting.pop())
        waiting += copies.pop(name, [])
    return found


def _given_values(model: Any, parts: Parts) -> Iterator[tuple[str, str]]:
    """Yield (name, _UNKNOWN) for nonzero weights and for inputs, except inputs that a weight already supplies."""
    weights = {tensor.name for tensor in model.graph.initializer}
    for graph in parts["GraphProto"]:
        names = [value.name for value in graph.input if graph is not model.graph or value.name not in weights]
        names += [tensor.name for tensor in graph.initializer if not _is_zero(tensor)]
        names += [sparse.values.name for sparse in graph.sparse_initializer]
        yield from ((name, _UNKNOWN) for name in names)


def _computed_values(model: Any, parts: Parts) -> Iterator[tuple[str, str]]:
    """Yield (name, source) for node outputs and function parameters. `source` is the value copied, or _UNKNOWN."""
    parameters = defaultdict(list)
    for function in model.functions:
        parameters[function.domain, function.name].append(function.input)
    for node in parts["NodeProto"]:
        overloads = parameters[node.domain, node.op_type]
        for names in overloads:
            yield from zip_longest(names, node.input, fillvalue=_UNKNOWN)
        operator = "" if overloads else node.op_type
        if operator == "Constant" and all(item.HasField("t") and _is_zero(item.t) for item in node.attribute):
            continue
        source = node.input[0] if operator in _KEEP_ZERO and node.input else _UNKNOWN
        yield from ((name, source) for name in node.output)


def _is_zero(tensor: Any) -> bool:
    if any(size != 1 for size in tensor.dims):
        return False
    fields = ("raw_data", "int32_data", "int64_data", "uint64_data", "float_data", "double_data", "string_data")
    return not any(any(getattr(tensor, field)) for field in fields)
