"""Finds the tensors that every path from a model's input to its output crosses, and counts the model's layers.

Masks and tensor shapes may bypass a cut. Everything else that depends on the input must pass through the cut's tensor.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from quorate.errors import BadCut

OF_SHAPE = ("Shape", "Size")  # operators that read only the shape of their input
PRODUCTS = ("MatMul", "Gemm", "Conv", "ConvTranspose", "Einsum", "MatMulInteger", "ConvInteger", "LSTM", "GRU", "RNN")


def reads(node: Any) -> Iterator[str]:
    """Yield the tensors that a node reads, including those that the subgraphs of `If` and `Loop` use implicitly."""
    yield from filter(None, node.input)
    for attribute in node.attribute:
        for graph in (attribute.g, *attribute.graphs):
            yield from (name for inner in graph.node for name in reads(inner))
            yield from (value.name for value in graph.output)


class Crossings:
    """The tensors at which a model can be cut. `depths` maps each, in order, to the number of layers before it, and
    `ends[k]` is the last one at depth k. A layer is a section between two such tensors that multiplies by weights. An
    attention block counts as one layer together with the section after it."""

    def __init__(self, graph: Any) -> None:
        weights = {tensor.name for tensor in graph.initializer}
        given = [value.name for value in graph.input if value.name not in weights]
        self.nodes = list(graph.node)
        self.masks = [name for name in given[1:] if "mask" in name.lower()]
        self.inputs = [name for name in given if name not in self.masks]
        self.outputs = [value.name for value in graph.output]
        self.carrying = self.after(self.inputs)  # the tensors whose values depend on the input
        self.depths = dict(self._crossed())
        self.ends = {depth: name for name, depth in self.depths.items()}

    def after(self, names: Iterable[str]) -> set[str]:
        """Return these tensors and all tensors whose values depend on them."""
        found = set(names)
        for node in self.nodes:
            if node.op_type not in OF_SHAPE and not found.isdisjoint(reads(node)):
                found.update(filter(None, node.output))
        return found

    def _crossed(self) -> Iterator[tuple[str, int]]:
        """Yield (name, depth) wherever only one tensor is live between nodes, because every path crosses it."""
        path, last_read = list[Any](), dict.fromkeys(self.outputs, -1)
        for node in reversed(self.nodes):
            if any(name in last_read and name in self.carrying for name in node.output):
                last_read = dict.fromkeys(self.carrying.intersection(reads(node)), len(path)) | last_read
                path.append(node)
        live = set(self.inputs) & last_read.keys()
        self.layers = 0
        has_weights = False
        attends = False
        is_open = False  # the last layer was attention, so the next section belongs to it
        for left, node in reversed(list(enumerate(path))):
            if node.op_type in PRODUCTS:
                mixes = sum(name in self.carrying for name in node.input) > 1
                has_weights, attends = has_weights or not mixes, attends or mixes
            live = {name for name in (*live, *node.output) if last_read.get(name, left) < left}
            if len(live) == 1 or not left:
                if has_weights:
                    self.layers, is_open = self.layers + (not is_open), attends
                has_weights = attends = False
                yield from ((name, self.layers) for name in live if name not in self.outputs)

    def named(self, place: int | str) -> str:
        """Return the name of the cut tensor for a depth or a name. Raise BadCut if the model cannot be cut there."""
        depths = [depth for depth in self.ends if depth < self.layers]
        fix = (
            f"cut at depth {', '.join(map(str, depths))}"
            if depths
            else "run the whole model, because it cannot be cut anywhere"
        )
        if isinstance(place, int) and place not in depths:
            message = (
                f"the model has {self.layers} layers, and both ends must keep a part: it has no cut at depth {place}"
            )
            raise BadCut(message, field="cut", fix=fix)
        if isinstance(place, int):
            return self.ends[place]
        if place in self.depths:
            return place
        reason = (
            "does not separate the graph: another path goes around it" if place in self.carrying else "is no tensor"
        )
        if place in (*self.inputs, *self.outputs):
            reason = "is an input or output of the model, which the provider must not get"
        elif reason == "is no tensor":
            reason += " that depends on the input"
        raise BadCut(f"{place[:80]!r} {reason}", field="cut", fix=fix)
