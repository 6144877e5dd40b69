"""Taking one item changes the position of every kind of iterator, and nothing else does."""

import gc
import itertools
import random

import numpy
import pytest

from quorate.products.services.guest import randomness
from quorate.products.services.guest.iterators import has_position, read_position


def repeat_inner():
    inner = itertools.count()
    while True:
        yield next(inner)


def delegate():
    yield from range(9)


ITERATORS = {
    "count": itertools.count,
    "cycle": lambda: itertools.cycle("abc"),
    "list": lambda: iter([0, 0, 0]),
    "map": lambda: map(str, itertools.count()),
    "zip": lambda: zip(range(9), "abc", strict=False),
    "enumerate": lambda: enumerate([0, 0, 0]),
    "chain": lambda: itertools.chain([0, 0], [0]),
    "islice": lambda: itertools.islice(itertools.count(), 9),
    "expression": lambda: (0 for _ in [0, 0, 0]),
    "inner": repeat_inner,
    "delegate": delegate,
}


@pytest.mark.parametrize("name", ITERATORS)
def test_each_item_changes_the_position(name):
    iterator = ITERATORS[name]()
    assert has_position(iterator)
    for _ in range(3):
        before = read_position(iterator)
        gc.collect()
        assert read_position(iterator) == before
        next(iterator)
        assert read_position(iterator) != before


@pytest.mark.parametrize("make", [numpy.random.default_rng, numpy.random.RandomState, random.Random])
def test_a_draw_changes_the_position_of_a_seeded_generator(make, monkeypatch):
    monkeypatch.setattr(random.Random, "seed", randomness._seed_generator)
    generator = make(4)
    before = read_position(generator)
    assert has_position(generator)
    assert read_position(generator) == before
    generator.random()
    assert read_position(generator) != before


def test_a_generator_of_numpy_without_a_seed_gets_new_numbers_and_is_not_watched(monkeypatch):
    monkeypatch.setattr(numpy.random, "default_rng", numpy.random.default_rng)
    monkeypatch.setattr(randomness, "_unseeded_of_numpy", [])
    randomness.watch_numpy(numpy.random)
    generator = numpy.random.default_rng()
    before = generator.bit_generator.state
    randomness.seed_numpy()
    assert (has_position(generator), generator.bit_generator.state == before) == (False, False)


def test_a_file_is_not_watched(tmp_path):
    with (tmp_path / "a").open("w+") as file:
        assert not has_position(file)
