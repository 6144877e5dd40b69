"""Handles, in a jail, a client's requests to split a model into head, middle (for a provider to run) and tail."""

from __future__ import annotations

from quorate.execute.frames import Frame
from quorate.execute.models.graph_checks import outline_of_model, parsed_model
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.execute.models.split import worker_messages
from quorate.execute.models.split.cut_model import CutModel
from quorate.execute.models.split.samples import samples_of


class Splitter:
    _cut: CutModel

    def answer(self, order: worker_messages.SplitOrder) -> Frame:
        match order:
            case worker_messages.CutModelAt():
                return self._cut_at(order)
            case worker_messages.GivePiece(part, start):
                return worker_messages.Piece(
                    getattr(self._cut.parts, part)[start : start + worker_messages.PIECE_BYTES]
                )
            case worker_messages.TryInversion():
                return self._cut.recovery()
            case worker_messages.TryNoise():
                return worker_messages.NoiseTried(self._cut.percent_kept())
            case worker_messages.GiveFirstLayers():
                return self._cut.cutter.steps_to(self._cut.narrow)
            case worker_messages.RunHead(tensors, narrow):
                sent, needs = self._cut.outgoing(unpacked_arrays(tensors), unpacked_arrays(narrow) if narrow else {})
                return worker_messages.HeadRan(packed_arrays(sent), needs)

    def _cut_at(self, order: worker_messages.CutModelAt) -> worker_messages.ModelCut:
        model = parsed_model(order.model)
        samples = samples_of(order, outline_of_model(model))
        self._cut = cut = CutModel(model, samples, order.places, order.deviation)
        found = cut.crossings
        depths = found.depths[cut.first], found.depths[cut.second]
        return worker_messages.ModelCut(
            (cut.first, cut.second), depths, found.layers, cut.shape, cut.parts.work, cut.is_text
        )
