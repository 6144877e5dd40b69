"""A model split into head, middle and tail. A provider runs the middle; the client runs the rest, and may add noise to
what it sends. This computes what is sent, and runs the *inversion test*, which tries to recover the input from it."""

from __future__ import annotations

import contextlib
from functools import cached_property
from math import prod
from typing import Any

import numpy as np

from quorate.errors import BadCut, QuorateError, WideBottleneck, WrongTensor
from quorate.execute.models.numpy_arrays import NamedArrays, packed_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.execute.models.split import inversion
from quorate.execute.models.split.cut_points import Crossings
from quorate.execute.models.split.cutting import Cutter
from quorate.execute.models.split.samples import Samples
from quorate.execute.models.split.tails import tail_input
from quorate.execute.models.split.worker_messages import CutPlaces, Recovery, TailNeeds
from quorate.model.job_parts.model_split import BOTTLENECK_VALUES_MAX, RECOVERED_PERCENT_MAX

BUCKET = 32
"""Texts are padded to a multiple of this many tokens, which hides their length from the network but not a provider."""
ANSWERS_COMPARED = 24  # the most samples that are run both with and without noise


class CutModel:
    """A model cut at two places. Noise (a nonzero `deviation`) requires that the first cut is a bottleneck: a tensor of
    at most BOTTLENECK_VALUES_MAX values. Raises BadCut or WideBottleneck."""

    def __init__(self, model: Any, samples: Samples, places: CutPlaces | None, deviation: float) -> None:
        self._samples, self._are_own, self._deviation = samples.rows, samples.are_own, deviation
        self.crossings = found = Crossings(model.graph)
        self.cutter = Cutter(model, found, samples.rows[0])
        self.is_text = samples.marks is not None
        self._texts = inversion.TextSamples(samples.rows, found.inputs[0], samples.marks)
        self.first, self.second = map(found.named, places or self._default_cuts())
        self.parts = self.cutter.parts(self.first, self.second)
        self.shape = self.cutter.shapes[self.first]
        if deviation and not (self._is_narrow(self.first) and self.parts.sent == [self.first]):
            message = (
                "noise cannot protect this cut, because a side input bypasses it"
                if self._is_narrow(self.first)
                else f"the cut has {prod(self.shape)} values, which is too many to protect with noise"
            )
            fix = "cut at a bottleneck, or omit epsilon: noise that hides more values makes a model useless"
            raise WideBottleneck(
                message, field="epsilon", limit=f"{BOTTLENECK_VALUES_MAX} values, and no more", fix=fix
            )
        self._head = ModelSession(self.parts.head)

    def _default_cuts(self) -> CutPlaces:
        """Return the default cuts: one layer from each end. With noise, the head ends at the first bottleneck."""
        ends, last = self.crossings.ends, self.crossings.layers - 1
        if last < 2:
            message = f"the model has {last + 1} layers, and each of three parts needs one"
            raise BadCut(message, field="cut", fix="specify two tensors with --cut, or run the whole model")
        narrow = (depth for depth in ends if depth < last and self._deviation and self._is_narrow(ends[depth]))
        return next(narrow, 1), last

    def _is_narrow(self, name: str) -> bool:
        return prod(self.cutter.shapes[name]) <= BOTTLENECK_VALUES_MAX

    @property
    def narrow(self) -> str:
        """Return the name of the first bottleneck tensor, at which the layers that run on secret shares end."""
        return next(filter(self._is_narrow, self.crossings.depths))

    # The data that is sent to the provider

    def outgoing(self, given: NamedArrays, narrow: NamedArrays) -> tuple[dict[str, Any], TailNeeds]:
        """Return the middle's input before noise, and the tail's inputs that stay here. If the first layers ran on
        secret shares, `narrow` is their result."""
        for name in () if self.is_text else self.crossings.inputs:
            if (shape := given[name].shape)[1:] != (tested := self._samples[0][name].shape)[1:]:
                message = f"{name} is {list(shape)}, and the cut was tested with {list(tested)}"
                raise WrongTensor(message, field="input", fix="pass samples that have the shape of this input")
        sent, needs = self._unpadded(given, self._after_shares(narrow) if narrow else self._head.run(given))
        return self._padded(sent, needs) if self._allows_padding else (sent, needs)

    def _after_shares(self, narrow: NamedArrays) -> dict[str, Any]:
        if self.parts.held:
            raise BadCut(
                "the last layers need more of the input than its bottleneck, so the model cannot start on secret "
                "shares",
                field="cut",
                fix="remove shares from --privacy",
            )
        rest = ModelSession(self.cutter.between(self.narrow, self.first))
        return rest.run({port.name: narrow[port.name].astype(port.dtype) for port in rest.outline.inputs})

    def _unpadded(self, given: NamedArrays, made: NamedArrays) -> tuple[dict[str, Any], TailNeeds]:
        known = {**given, **made}
        sides = packed_arrays({name: known[name] for name in self.parts.held})
        return {name: known[name] for name in self.parts.sent}, TailNeeds(sides, 0)

    def _padded(self, sent: NamedArrays, needs: TailNeeds) -> tuple[dict[str, Any], TailNeeds]:
        length = sent[self.first].shape[1]
        padded = {
            name: np.pad(array, [(0, -length % BUCKET if axis == 1 else 0) for axis in range(array.ndim)])
            for name, array in sent.items()
        }
        return padded, TailNeeds(needs.sides, length if self._has_word_rows(self.second) else 0)

    def _has_word_rows(self, name: str) -> bool:
        ids, shape = self._samples[0][self._texts.ids].shape, self.cutter.shapes[name]
        return self.is_text and len(shape) > len(ids) and shape[: len(ids)] == ids

    @cached_property
    def _allows_padding(self) -> bool:
        """Return whether the middle ignores masked padding rows, which only a trial run can show."""
        if self._has_word_rows(self.first) and not set(self.crossings.masks).isdisjoint(self.parts.sent):
            sample = max(self._samples, key=lambda text: -text[self._texts.ids].size % BUCKET)
            plain = self._unpadded(sample, self._head.run(sample))
            with contextlib.suppress(QuorateError, ValueError, IndexError):
                one, other = self._run_rest(*plain), self._run_rest(*self._padded(*plain))
                return one.shape == other.shape and bool(np.allclose(one, other, rtol=1e-5, atol=1e-5))
        return False

    @cached_property
    def _sessions(self) -> tuple[ModelSession, ModelSession]:
        return ModelSession(self.parts.middle), ModelSession(self.parts.tail)

    def _run_rest(self, sent: NamedArrays, needs: TailNeeds) -> Any:
        middle, tail = self._sessions
        return next(iter(tail.run(tail_input(middle.run(sent), needs)).values()))

    # The inversion test

    def _activations(self, given: NamedArrays) -> Any:
        found = np.nan_to_num(self._head.run(given)[self.first])
        return found / max(1, float(np.linalg.norm(found))) if self._deviation else found

    @cached_property
    def _attack(self) -> inversion.Attack:
        if not self.is_text:
            return inversion.on_arrays(self._samples, self._activations, self.crossings.inputs)
        if self._has_word_rows(self.first) and (table := self.cutter.word_table()) is not None:
            return inversion.on_each_word(self._texts, self._activations, table)
        return inversion.on_all_words(self._texts, self._activations)

    def recovery(self) -> Recovery:
        """Run the inversion test. Without noise, a low score mostly reflects a weak attack, so full recovery is
        reported. The exception is a cut smaller than the input, tested with the user's arrays (`_are_own` means
        built-in ones)."""
        percent = self._attack.percent(self._deviation)
        room = min(inversion.VALUES_MAX, sum(self._samples[0][name].size for name in self.crossings.inputs))
        is_weak = not self._deviation and (self.is_text or self._are_own or prod(self.shape) >= room)
        return (
            Recovery(100, 0) if is_weak and percent <= RECOVERED_PERCENT_MAX else Recovery(percent, len(self._samples))
        )

    def _hiding_deviation(self) -> float:
        """Return roughly the smallest noise that keeps the attack at or below RECOVERED_PERCENT_MAX."""
        spread = float(self._attack.learnt.std(0).mean())
        sizes = [spread * (1 << power) / 4 for power in range(10)]
        return next((size for size in sizes if self._attack.percent(size) <= RECOVERED_PERCENT_MAX), sizes[-1])

    def percent_kept(self) -> int:
        """Return the percentage of the first output's variance that survives the noise. 0 means a useless model."""
        rng, deviation = np.random.default_rng(0), self._deviation or self._hiding_deviation()
        clean, noisy = list[Any](), list[Any]()
        for sample in self._samples[:ANSWERS_COMPARED]:
            (sent, needs), seen = self._unpadded(sample, self._head.run(sample)), self._activations(sample)
            blurred = (seen + deviation * rng.standard_normal(seen.shape)).astype(seen.dtype)
            for answers, given in ((clean, sent), (noisy, sent | {self.first: blurred})):
                answer = self._run_rest(given, needs)
                answers.append(answer.reshape(-1, clean[0].shape[1] if clean else answer.shape[-1]).astype(np.float64))
        truth = np.concatenate(clean)
        return round(100 * max(0.0, inversion.explained(truth - np.concatenate(noisy), truth - truth.mean(0))))
