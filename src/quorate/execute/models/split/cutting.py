"""Cuts a model into head, middle (which a provider runs) and tail. Each part has only the weights that it uses."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from math import prod
from typing import Any, NamedTuple

import onnx

from quorate.errors import BadCut
from quorate.execute.models.numpy_arrays import NamedArrays, packed_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.execute.models.split.cut_points import OF_SHAPE, PRODUCTS, Crossings, reads
from quorate.execute.models.split.worker_messages import FirstLayers, LayerStep

SMALL_VALUES = 64
"""Weights with more values than this are omitted during type inference, which would only copy them."""


class ModelParts(NamedTuple):
    """The three parts as ONNX files, and in `work` the multiply-adds of each for one sample. `sent` names the inputs of
    the middle, and `held` the inputs of the tail that stay at the client."""

    head: bytes
    middle: bytes
    tail: bytes
    work: tuple[int, int, int]
    sent: list[str]
    held: list[str]


class _Stretch(NamedTuple):
    nodes: list[Any]
    inputs: list[str]


class Cutter:
    """Builds the parts of a model. `shapes` has, for `sample`, the shapes at cut points and at matrix products."""

    def __init__(self, model: Any, crossings: Crossings, sample: NamedArrays) -> None:
        self.model, self.crossings = model, crossings
        self._types = _types(model)
        products = [node for node in crossings.nodes if node.op_type in PRODUCTS]
        names = [*crossings.depths, *(name for node in products for name in (*node.input[:2], *node.output[:1]))]
        self.shapes = _shapes(model, list(dict.fromkeys(filter(None, names))), sample)

    def parts(self, first: str, second: str) -> ModelParts:
        """Split the model at the tensors `first` and `second`. Raise BadCut if that is impossible."""
        found, order = self.crossings, list(self.crossings.depths)
        if order.index(first) >= order.index(second):
            raise BadCut(
                "the model cannot be split in three, because the second cut does not come after the first",
                field="cut",
                fix="list the earlier cut first",
            )
        tail = self._stretch([second], found.outputs)
        made_there = found.after([first])
        shapes = [node.output[0] for node in found.nodes if node.op_type in OF_SHAPE and node.input[0] in made_there]
        returned = [second, *(name for name in tail.inputs if name in shapes)]
        middle = self._stretch([first], returned)
        needed = dict.fromkeys((*middle.inputs, *tail.inputs))
        made = [name for name in needed if name not in (*returned, *found.masks)]
        head = self._stretch(found.inputs, made)._replace(inputs=[*found.inputs, *found.masks])
        work = [sum(map(self._multiply_adds, part.nodes)) for part in (head, middle, tail)]
        return ModelParts(
            self._model(head, made),
            self._model(middle, returned),
            self._model(tail, found.outputs, self.model.metadata_props),
            (work[0], work[1], work[2]),
            middle.inputs,
            [name for name in tail.inputs if name not in returned],
        )

    def between(self, start: str, end: str) -> bytes:
        return self._model(self._stretch([start], [end]), [end])

    def steps_to(self, end: str) -> FirstLayers:
        """Return the nodes from the inputs to `end` as plain data, with only their scalar numeric attributes."""
        steps, weights = [], {tensor.name: tensor for tensor in self.model.graph.initializer}
        for node in self._stretch(self.crossings.inputs, [end]).nodes:
            given = {item.name: onnx.helper.get_attribute_value(item) for item in node.attribute}
            numbers = {name: value for name, value in given.items() if isinstance(value, int | float)}
            steps.append(LayerStep(node.op_type, tuple(filter(None, node.input)), node.output[0], numbers))
        used = [name for step in steps for name in step.inputs if name in weights]
        return FirstLayers(
            tuple(steps), packed_arrays({name: onnx.numpy_helper.to_array(weights[name]) for name in used})
        )

    def _stretch(self, starts: Sequence[str], ends: Sequence[str]) -> _Stretch:
        """Return the nodes that compute `ends` from `starts`, and the inputs that they need."""
        found = self.crossings
        earlier = found.carrying - found.after(starts)
        needed, nodes, sides = set(ends), [], []
        for node in reversed(found.nodes):
            if needed.isdisjoint(node.output) or not set(starts).isdisjoint(node.output):
                continue
            if node.op_type in OF_SHAPE and node.input[0] in earlier:
                sides.append(node.output[0])
            else:
                nodes.append(node)
                needed.update(reads(node))
        if around := needed & earlier:
            raise BadCut(
                f"the model cannot be split here, because the tensor {min(around)[:80]!r} bypasses the cut",
                field="cut",
                fix="cut the model elsewhere",
            )
        return _Stretch(nodes[::-1], [*starts, *sides, *(name for name in found.masks if name in needed)])

    def _model(self, part: _Stretch, outputs: Sequence[str], metadata: Sequence[Any] = ()) -> bytes:
        """Serialize a part. Descriptions, labels and tokenizer are omitted, as they would reveal head and tail."""
        used = {name for node in part.nodes for name in reads(node)}
        ports = ([self._port(name) for name in names] for names in (part.inputs, outputs))
        made = onnx.ModelProto(
            ir_version=max(4, self.model.ir_version),  # older versions list all weights as inputs
            opset_import=self.model.opset_import,
            functions=self.model.functions,
            metadata_props=metadata,
            graph=onnx.helper.make_graph(part.nodes, "part", *ports),
        )
        made.graph.initializer.extend(tensor for tensor in self.model.graph.initializer if tensor.name in used)
        return bytes(made.SerializeToString())

    def _port(self, name: str) -> Any:
        for value in (*self.model.graph.input, *self.model.graph.output):
            if value.name == name:
                return value
        if not self._types.get(name):
            raise BadCut(
                f"the type of {name[:80]!r} is unknown, so the model cannot be cut there",
                field="cut",
                fix="cut the model elsewhere",
            )
        shape = [None] * len(self.shapes[name]) if name in self.shapes else None
        return onnx.helper.make_tensor_value_info(name, self._types[name], shape)

    def _multiply_adds(self, node: Any) -> int:
        """Return the multiply-adds of a matrix product or convolution. Other operators are cheap, and count as 0."""
        if not node.op_type.startswith(("MatMul", "Gemm", "Conv")):
            return 0
        left, right, made = (self.shapes[name] for name in (*node.input[:2], node.output[0]))
        if node.op_type.startswith("Conv"):
            return prod(left if node.op_type == "ConvTranspose" else made) * prod(right[1:])
        return prod(left) * made[-1] if node.op_type == "Gemm" else prod(made) * left[-1]

    def word_table(self) -> Any:
        """Return the token embedding table (the largest weight matrix indexed by the input), or None."""
        carrying = self.crossings.carrying
        names = {
            node.input[0] for node in self.crossings.nodes if node.op_type == "Gather" and node.input[1] in carrying
        }
        tables = [tensor for tensor in self.model.graph.initializer if tensor.name in names and len(tensor.dims) == 2]
        return onnx.numpy_helper.to_array(max(tables, key=lambda tensor: tensor.dims[0])) if tables else None


def _types(model: Any) -> dict[str, int]:
    graph, make = model.graph, onnx.helper.make_tensor_value_info
    small = [tensor for tensor in graph.initializer if prod(tensor.dims) <= SMALL_VALUES]
    known = {value.name for value in (*graph.input, *small)}
    large = [make(item.name, item.data_type, item.dims) for item in graph.initializer if item.name not in known]
    light = onnx.helper.make_graph(graph.node, "light", [*graph.input, *large], graph.output, small)
    made = onnx.helper.make_model(light, opset_imports=model.opset_import, functions=model.functions)
    return {
        item.name: item.type.tensor_type.elem_type for item in onnx.shape_inference.infer_shapes(made).graph.value_info
    }


def _shapes(model: Any, names: Sequence[str], sample: NamedArrays) -> dict[str, tuple[int, ...]]:
    """Return the shapes of tensors by running the model, because many exported models compute their shapes."""
    if not names:
        return {}
    make = onnx.helper.make_node
    steps = []
    pieces = []
    for name in names:
        steps += [make("Shape", [name], [f"shape of {name}"]), make("Shape", [f"shape of {name}"], [f"rank of {name}"])]
        pieces += [f"rank of {name}", f"shape of {name}"]
    output = onnx.helper.make_tensor_value_info("all shapes", onnx.TensorProto.INT64, None)
    probe = onnx.GraphProto(node=[*steps, make("Concat", pieces, [output.name], axis=0)], output=[output])
    merged = model.SerializeToString() + onnx.ModelProto(graph=probe).SerializeToString()  # protobuf joins the two
    numbers = iter(ModelSession(merged).run(sample)[output.name].tolist())
    return {name: tuple(islice(numbers, next(numbers))) for name in names}
