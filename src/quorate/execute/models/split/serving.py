"""Answers the orders of a split, inside the jail."""

from __future__ import annotations

from quorate.execute.frames import Frame
from quorate.execute.models.graph import outline_of_model, parsed_model
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.execute.models.split import orders
from quorate.execute.models.split.cut_model import CutModel
from quorate.execute.models.split.samples import samples_of


class Splitter:
    _cut: CutModel

    def answer(self, order: orders.SplitOrder) -> Frame:
        match order:
            case orders.CutModelAt():
                return self._cut_at(order)
            case orders.GivePiece(part, start):
                return orders.Piece(getattr(self._cut.parts, part)[start : start + orders.PIECE_BYTES])
            case orders.TryInversion():
                return self._cut.recovery()
            case orders.TryNoise():
                return orders.NoiseTried(self._cut.percent_kept())
            case orders.GiveFirstLayers():
                return self._cut.cutter.steps_to(self._cut.narrow)
            case orders.RunHead(tensors, narrow):
                sent, needs = self._cut.outgoing(unpacked_arrays(tensors), unpacked_arrays(narrow) if narrow else {})
                return orders.HeadRan(packed_arrays(sent), needs)

    def _cut_at(self, order: orders.CutModelAt) -> orders.ModelCut:
        model = parsed_model(order.model)
        samples = samples_of(order, outline_of_model(model))
        self._cut = cut = CutModel(model, samples, order.places, order.deviation)
        found = cut.crossings
        depths = found.depths[cut.first], found.depths[cut.second]
        return orders.ModelCut((cut.first, cut.second), depths, found.layers, cut.shape, cut.parts.work, cut.is_text)
