"""Answers the orders of a split, inside the jail."""

from __future__ import annotations

from quorate.execute.frames import Frame
from quorate.execute.models.graph import outline_of_model, parsed_model
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.execute.models.split import messages
from quorate.execute.models.split.cut_model import CutModel
from quorate.execute.models.split.samples import samples_of


class Splitter:
    _cut: CutModel

    def answer(self, order: messages.SplitOrder) -> Frame:
        match order:
            case messages.CutModelAt():
                return self._cut_at(order)
            case messages.GivePiece(part, start):
                return messages.Piece(getattr(self._cut.parts, part)[start : start + messages.PIECE_BYTES])
            case messages.TryInversion():
                return self._cut.recovery()
            case messages.TryNoise():
                return messages.NoiseTried(self._cut.percent_kept())
            case messages.GiveFirstLayers():
                return self._cut.cutter.steps_to(self._cut.narrow)
            case messages.RunHead(tensors, narrow):
                sent, needs = self._cut.outgoing(unpacked_arrays(tensors), unpacked_arrays(narrow) if narrow else {})
                return messages.HeadRan(packed_arrays(sent), needs)

    def _cut_at(self, order: messages.CutModelAt) -> messages.ModelCut:
        model = parsed_model(order.model)
        samples = samples_of(order, outline_of_model(model))
        self._cut = cut = CutModel(model, samples, order.places, order.deviation)
        found = cut.crossings
        depths = found.depths[cut.first], found.depths[cut.second]
        return messages.ModelCut((cut.first, cut.second), depths, found.layers, cut.shape, cut.parts.work, cut.is_text)
