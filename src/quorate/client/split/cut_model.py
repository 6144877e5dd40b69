"""A model that is cut in three: what its head sends for an input, and what the inversion test recovers from that."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import cached_property
from math import prod
from typing import Any

import numpy as np

from quorate.client.split import inversion, noise
from quorate.client.split.crossings import Crossings
from quorate.client.split.cutting import Cutter
from quorate.client.split.kept import Recovery
from quorate.client.split.reading import TailNeeds, answer_of
from quorate.errors import BadCut, QuorateError, WideBottleneck, WrongTensor
from quorate.execute.models.numpy_arrays import NamedArrays, packed_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.model.split import BOTTLENECK_VALUES_MAX, RECOVERED_PERCENT_MAX

Places = tuple[int | str, int | str]
BUCKET = 32
"""Texts are padded to a multiple of so many tokens. That hides their length from the network, not from a provider."""
ANSWERS_COMPARED = 24


class CutModel:
    """`marks` are the tokens of an empty text, or None for a model of arrays. With an epsilon, the first cut is a
    bottleneck. Raises BadCut or WideBottleneck."""

    def __init__(
        self, model: Any, samples: Sequence[NamedArrays], marks: Any, places: Places | None, epsilon_milli: int
    ) -> None:
        self.samples, self.epsilon_milli = samples, epsilon_milli
        self.crossings = found = Crossings(model.graph)
        self.cutter = Cutter(model, found, samples[0])
        self._texts = None if marks is None else inversion.Texts(samples, found.inputs[0], marks)
        self.first, self.second = map(found.named, places or self._usual_places())
        self.parts = self.cutter.parts(self.first, self.second)
        self.shape = self.cutter.shapes[self.first]
        if epsilon_milli and not (self.is_small(self.first) and self.parts.sent == [self.first]):
            said = f"the cut has {prod(self.shape)} values" if self.parts.sent == [self.first] else "a mask passes it"
            fix = "cut at a bottleneck, or leave epsilon out: noise that hides more makes a model useless"
            raise WideBottleneck(said, field="epsilon", limit=f"{BOTTLENECK_VALUES_MAX} values, and no more", fix=fix)
        self.head = ModelSession(self.parts.head)

    def _usual_places(self) -> Places:
        """One layer at each end. With noise, the head ends at the first bottleneck."""
        ends, last = self.crossings.ends, self.crossings.layers - 1
        if last < 2:
            said = f"the model has {last + 1} layers, and each of three parts needs one"
            raise BadCut(said, field="cut", fix="name two tensors with --cut, or run the whole model")
        narrow = (depth for depth in ends if depth < last and self.epsilon_milli and self.is_small(ends[depth]))
        return next(narrow, 1), last

    def is_small(self, name: str) -> bool:
        return prod(self.cutter.shapes[name]) <= BOTTLENECK_VALUES_MAX

    @property
    def is_text(self) -> bool:
        return self._texts is not None

    @cached_property
    def _has_word_rows(self) -> bool:
        ids = self.samples[0][self.crossings.inputs[0]].shape
        return self.is_text and len(self.shape) > len(ids) and self.shape[: len(ids)] == ids

    def seen(self, given: NamedArrays) -> Any:
        """The activations at the first cut, before any noise."""
        found = self.head.run(given)[self.first]
        if not self.epsilon_milli:
            return found
        return self._shaped(found, np.array(noise.clipped(found.ravel().tolist())) / noise.GRID)

    def _shaped(self, like: Any, values: Any) -> Any:
        """The shape of a bottleneck is sent without noise, so it must not depend on the input."""
        if like.shape != self.shape:
            said = f"this input gives {list(like.shape)} values"
            raise WideBottleneck(said, field="input", limit=str(list(self.shape)), fix="send one row in each job")
        return np.asarray(values, like.dtype).reshape(self.shape)

    def outgoing(self, given: NamedArrays, made: NamedArrays | None = None) -> tuple[dict[str, Any], TailNeeds]:
        """The input of the middle, with its noise. `made` is the head's output, if that was computed elsewhere."""
        self._require_tested_shape(given)
        sent, needs = self._unpadded({**given, **(made or self.head.run(given))})
        if self.epsilon_milli:
            clean = sent[self.first]
            return {self.first: self._shaped(clean, noise.noised(clean.ravel().tolist(), self.epsilon_milli))}, needs
        return self._padded(sent, needs) if self._bears_padding else (sent, needs)

    def _require_tested_shape(self, given: NamedArrays) -> None:
        for name in () if self.is_text else self.crossings.inputs:
            if (shape := given[name].shape)[1:] != (tested := self.samples[0][name].shape)[1:]:
                said = f"{name} is {list(shape)}, and the cut was tested with {list(tested)}"
                raise WrongTensor(said, field="input", fix="give samples of its shape")

    def _unpadded(self, known: NamedArrays) -> tuple[dict[str, Any], TailNeeds]:
        sides = packed_arrays({name: known[name] for name in self.parts.held})
        growth = 1 + known[self.first].size // prod(self.shape)
        values_max = 1024 + growth * prod(self.cutter.shapes[self.second])
        return {name: known[name] for name in self.parts.sent}, TailNeeds(sides, 0, values_max)

    def _padded(self, sent: NamedArrays, needs: TailNeeds) -> tuple[dict[str, Any], TailNeeds]:
        length = sent[self.first].shape[1]
        padded = {
            name: np.pad(array, [(0, -length % BUCKET if axis == 1 else 0) for axis in range(array.ndim)])
            for name, array in sent.items()
        }
        has_rows = len(self.cutter.shapes[self.second]) == len(self.shape)
        return padded, TailNeeds(needs.sides, length * has_rows, needs.values_max * (2 + BUCKET // length))

    @cached_property
    def _bears_padding(self) -> bool:
        """Whether the middle ignores rows that its mask leaves out. Only a trial can tell."""
        if self._has_word_rows and not set(self.crossings.masks).isdisjoint(self.parts.sent):
            sample = max(self.samples[:8], key=lambda text: -text[self.crossings.inputs[0]].size % BUCKET)
            plain = self._unpadded({**sample, **self.head.run(sample)})
            with contextlib.suppress(QuorateError, ValueError, IndexError):
                one, other = self._answer(*plain), self._answer(*self._padded(*plain))
                return one.shape == other.shape and bool(np.allclose(one, other, rtol=1e-4, atol=1e-4))
        return False

    @cached_property
    def _later(self) -> tuple[ModelSession, ModelSession]:
        return ModelSession(self.parts.middle), ModelSession(self.parts.tail)

    def _answer(self, sent: NamedArrays, needs: TailNeeds) -> Any:
        middle, tail = self._later
        return next(iter(answer_of(tail, middle.run(sent), needs).values()))

    @cached_property
    def _attack(self) -> inversion.Attack:
        if self._texts is None:
            return inversion.on_arrays(self.samples, self.seen, self.crossings.inputs)
        if self._has_word_rows and (table := self.cutter.word_table()) is not None:
            return inversion.on_each_word(self._texts, self.seen, table)
        return inversion.on_all_words(self._texts, self.seen)

    @property
    def deviation(self) -> float:
        return noise.deviation(self.epsilon_milli) / noise.GRID if self.epsilon_milli else 0.0

    def recovery(self) -> Recovery:
        """A cut without noise may hold a whole text, or an array that is no larger. If the attack finds little there,
        that says more about the attack than about the cut."""
        percent, values = self._attack.percent(self.deviation), prod(self.shape)
        room = min(inversion.VALUES_MAX, self.samples[0][self.crossings.inputs[0]].size)
        if percent <= RECOVERED_PERCENT_MAX and not self.epsilon_milli and (self.is_text or values >= room):
            return Recovery(100, 0)
        return Recovery(percent, len(self.samples))

    def hiding_deviation(self) -> float:
        """About the least noise under which the attack finds no more than is allowed."""
        spread = float(self._attack.learnt.std(0).mean())
        sizes = [spread * 2**power for power in range(-2, 8)]
        return next((size for size in sizes if self._attack.percent(size) <= RECOVERED_PERCENT_MAX), sizes[-1])

    def percent_kept(self, deviation: float) -> int:
        """How much of the model's answers is left under this noise: 0 is no better than one answer for all inputs."""
        dice, clean, noisy = np.random.default_rng(0), [], []
        for sample in self.samples[:ANSWERS_COMPARED]:
            sent, needs = self._unpadded({**sample, **self.head.run(sample)})
            seen = self.seen(sample)
            blurred = (seen + deviation * dice.standard_normal(seen.shape)).astype(seen.dtype)
            for answers, given in ((clean, sent), (noisy, sent | {self.first: blurred})):
                answer = self._answer(given, needs)
                answers.append(answer.reshape(-1, answer.shape[-1] if answer.ndim else 1).astype(np.float64))
        truth = np.concatenate(clean)
        return round(100 * max(0.0, inversion.explained(truth - np.concatenate(noisy), truth - truth.mean(0))))
