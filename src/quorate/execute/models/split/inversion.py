"""The inversion test simulates a provider that knows a whole model, and tries to recover inputs from the activations
that it gets at the *cut*, where the model is split. The attack is a linear regression. It trains on half of the samples
and on synthetic inputs, and is scored on the other half. The score is a lower bound: a provider can recover at least as
much, and a better attack may recover more."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.fft  # numpy loads these late, and a jailed process can load nothing
import numpy.ma
import numpy.random

from quorate.execute.models.numpy_arrays import NamedArrays

Seen = Callable[[NamedArrays], Any]
"""A function that returns the activations at the cut for one input."""
VALUES_MAX = 1024
"""The maximum number of values of a cut, or of an input array, that the regression uses."""
WORDS_LEARNT, WORDS_SCORED, TEXTS_LEARNT, BAG_WORDS_MAX = 4096, 512, 1024, 4096


class Attack(NamedTuple):
    """The data of one attack: training activations (`learnt`), their targets (`answers`) and test activations
    (`scored`). `score` takes the predictions for `scored`, and returns the fraction of the input that they recover."""

    learnt: Any
    answers: Any
    scored: Any
    score: Callable[[Any], float]

    def percent(self, deviation: float = 0) -> int:
        """Return the percentage recovered under Gaussian noise, rounded up. The attack knows the noise level."""
        mean, middle = self.learnt.mean(0), self.answers.mean(0)
        given = (self.learnt - mean).astype(np.float64)
        gram = given.T @ given
        ridge = len(given) * deviation**2 + 1e-4 * np.trace(gram) / len(gram) + 1e-12
        weights = np.linalg.solve(gram + ridge * np.eye(len(gram)), given.T @ (self.answers - middle))
        noise = deviation * np.random.default_rng(0).standard_normal(self.scored.shape)
        share = self.score(((self.scored + noise - mean) @ weights + middle).astype(np.float32))
        return min(100, max(0, math.ceil(100 * share - 1e-6))) if math.isfinite(share) else 100


class TextSamples(NamedTuple):
    """Tokenized samples. `ids` names the token input. The attack ignores `marks`, the tokens added to every text."""

    samples: Sequence[NamedArrays]
    ids: str
    marks: Any

    def places(self, text: NamedArrays) -> Any:
        return ~np.isin(text[self.ids].ravel(), self.marks)

    def words(self, text: NamedArrays) -> Any:
        return text[self.ids].ravel()[self.places(text)].astype(np.int64)

    def made_up(self, count: int, words: Any) -> list[NamedArrays]:
        """Return texts with the lengths of the samples, made of tokens drawn at random from `words`."""
        rng, texts = np.random.default_rng(0), list[NamedArrays]()
        for number in range(count):
            like = self.samples[number % len(self.samples)]
            ids = like[self.ids].copy()
            ids.ravel()[self.places(like)] = rng.choice(words, len(self.words(like)))
            texts.append({**like, self.ids: ids})
        return texts


def on_each_word(texts: TextSamples, seen: Seen, table: Any) -> Attack:
    """Attack a cut with one row per token: predict each token's embedding, and choose the nearest row of `table`."""

    def rows(some: Sequence[NamedArrays], most: int) -> tuple[Any, Any]:
        some = some[: 1 + int(np.searchsorted(np.cumsum([len(texts.words(text)) for text in some]), most))]
        found = [seen(text).reshape(text[texts.ids].size, -1)[texts.places(text), :VALUES_MAX] for text in some]
        return np.concatenate(found), np.concatenate([texts.words(text) for text in some])

    known, words = rows(texts.samples[::2], WORDS_LEARNT)
    more, more_words = rows(texts.made_up(WORDS_LEARNT, np.setdiff1d(range(len(table)), texts.marks)), WORDS_LEARNT)
    scored, truth = rows(texts.samples[1::2], WORDS_SCORED)
    table = table.astype(np.float32) - table.mean(0)
    table /= np.linalg.norm(table, axis=1, keepdims=True) + 1e-12

    def score(guesses: Any) -> float:
        return float(np.mean((guesses @ table.T).argmax(1) == truth))

    return Attack(np.concatenate([known, more]), table[np.concatenate([words, more_words])], scored, score)


def on_all_words(texts: TextSamples, seen: Seen) -> Attack:
    """Attack a cut with one row per text: predict which words of the samples each text contains. Only the gain over a
    blind guess of the most frequent words counts."""
    used = np.concatenate([texts.words(text) for text in texts.samples])
    words, counts = np.unique(used, return_counts=True)
    words = words[np.argsort(-counts, kind="stable")[:BAG_WORDS_MAX]]
    known, others = [*texts.samples[::2], *texts.made_up(TEXTS_LEARNT, used)], texts.samples[1::2]
    bags, truth = (np.array([np.isin(words, texts.words(text)) for text in some]) for some in (known, others))

    def recall(guesses: Any) -> float:
        found = sum(bag[np.argsort(-guess)[: bag.sum()]].sum() for bag, guess in zip(truth, guesses, strict=True))
        return float(found / max(1, truth.sum()))

    blind = recall([bags.mean(0)] * len(truth))
    learnt, scored = (np.array([_subsample(seen(text)) for text in some]) for some in (known, others))
    return Attack(learnt, bags.astype(np.float32), scored, lambda guesses: (recall(guesses) - blind) / (1.001 - blind))


def on_arrays(samples: Sequence[NamedArrays], seen: Seen, inputs: Sequence[str]) -> Attack:
    """Attack a cut of arrays: predict their values, and also their spectrum, which suffices to understand speech. The
    score is the fraction of the variance explained, for the better of the two."""
    rng = np.random.default_rng(0)
    known = list(samples[::2])
    others = samples[1::2]

    def varied(array: Any) -> Any:
        moved = np.roll(array, rng.integers(array.shape[-1]), -1)
        return moved + (rng.uniform(0, 0.5) * array.std() * rng.standard_normal(array.shape)).astype(array.dtype)

    def answer(sample: NamedArrays) -> Any:
        spectra = [np.abs(np.fft.rfft(sample[name].astype(np.float32))).ravel() for name in inputs]
        numbers = [sample[name].ravel() for name in inputs]
        return np.concatenate([_subsample(np.concatenate(numbers)), _subsample(np.concatenate(spectra))])

    learnt, answers = [], []
    for number in range(max(512, len(known), 4 * len(_subsample(seen(known[0]))))):
        like = known[number % len(known)]
        floats = [name for name in inputs if like[name].dtype.kind == "f" and number >= len(known)]
        sample = {**like, **{name: varied(like[name]) for name in floats}}
        learnt.append(_subsample(seen(sample)))
        answers.append(answer(sample))
    truth = np.array([answer(sample) for sample in others])
    blind = truth - np.mean(answers[: len(known)], 0)
    numbers = len(_subsample(np.concatenate([known[0][name].ravel() for name in inputs])))

    def score(guesses: Any) -> float:
        halves = (np.s_[:, :numbers], np.s_[:, numbers:])
        return max(explained((truth - guesses)[half], blind[half]) for half in halves)

    return Attack(np.array(learnt), np.array(answers), np.array([_subsample(seen(item)) for item in others]), score)


def explained(errors: Any, blind_errors: Any) -> float:
    """Return the explained variance: 1 without errors, 0 for a blind guess's errors, and 1 if that guess is exact."""
    blind = float(np.square(blind_errors).sum())
    return 1 - float(np.square(errors).sum()) / blind if blind else 1.0


def _subsample(array: Any) -> Any:
    flat = np.nan_to_num(array.ravel().astype(np.float32))
    return flat if flat.size <= VALUES_MAX else flat[np.linspace(0, flat.size - 1, VALUES_MAX).astype(int)]
