"""Random programs are traced, computed by three real parties, and compared with plain numpy and with MPyC.

The full run draws 1,000 exact plans.
"""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import suppress
from fractions import Fraction
from importlib.util import find_spec
from itertools import count, islice

import pytest

pytest.importorskip("numpy", reason="needs the extra [shares]")

import numpy as np
from tests.support.long_mode import sample
from tests.support.repository import ROOT
from tests.support.shares.random_programs import EXACT, ROUNDED, RandomProgram, for_mpyc, random_program
from tests.support.shares.share_programs import by_three, operations_of

import quorate.shares as qs
from quorate.errors import CouldOverflow
from quorate.model.job_parts.mpc_plan import OPERATIONS
from quorate.mpc.plans.checker import check

pytestmark = pytest.mark.slow

LIMITS_AND_PLACES = ((3, 0), (100, 0), (10**4, 2), (2**20, 0), (2**31, 0), (2**62, 0), (50, 1))


def secrets_of(made: RandomProgram) -> list:
    limit = Fraction(made.limit, 10**made.places)
    return [qs.secret(array, places=made.places, range=(-limit, limit)) for array in made.exact_inputs()]


def exact_plans():
    for seed in count():
        made = random_program(seed, EXACT, *LIMITS_AND_PLACES[seed % len(LIMITS_AND_PLACES)], 5)
        with suppress(CouldOverflow):
            traced = qs.program(made.function).trace(secrets_of(made))
            if "shift" not in operations_of(traced):
                yield made, traced


@pytest.mark.timeout(1800)
def test_random_plans_equal_numpy_exactly() -> None:
    used, primes = set(), set()
    for made, traced in islice(exact_plans(), sample(50, large=1_000)):
        previews = qs.program(made.function).preview(secrets_of(made))
        for found, preview, plain in zip(by_three(traced), previews, made.function(made.exact_inputs()), strict=True):
            expected = plain.astype(float) if found.dtype == float else plain
            assert found.tolist() == preview.tolist() == expected.tolist(), made
        used |= operations_of(traced)
        primes.add(check(traced.plan).primes)
    assert (set(OPERATIONS) - used, primes) == ({"shift", "check_range", "rank", "permute"}, {1, 2})


@pytest.mark.timeout(1800)
def test_random_plans_that_round_equal_numpy_to_the_stated_places() -> None:
    used = set()
    for seed in range(sample(3, large=3)):
        made = random_program(seed, ROUNDED, 10**6, 6, 6)
        program = qs.program(made.function, places=5)
        traced, plain = program.trace(secrets_of(made)), made.function([array / 10**6 for array in made.integers])
        for found in (by_three(traced), program.preview(secrets_of(made))):
            assert max(np.abs(a - b).max() for a, b in zip(found, plain, strict=True)) < 1e-5, made
        used |= operations_of(traced)
    assert "shift" in used


@pytest.mark.skipif(not find_spec("mpyc"), reason="needs MPyC, of the extra [dev]")
def test_a_sample_equals_mpyc() -> None:
    """MPyC reads the command line when it is imported, so it gets a process. It runs its protocols with one party."""
    seeds = list(range(sample(3, large=6)))
    command = [sys.executable, "-m", "tests.support.shares.random_programs", "--no-log"]
    done = subprocess.run(command, input=json.dumps(seeds), cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    for made, expected in zip(map(for_mpyc, seeds), json.loads(done.stdout), strict=True):
        assert [array.tolist() for array in by_three(qs.program(made.function).trace(secrets_of(made)))] == expected
