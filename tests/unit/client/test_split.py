"""`quorate.Split` and `quorate model test`, with the client's jailed worker and without a network."""

from __future__ import annotations

import dataclasses
import json
import math
from pathlib import Path
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.commands import is_refused, quorate
from tests.support.models.onnx_models import np
from tests.support.models.split_models import LETTER, array, example

from quorate import Job, Split
from quorate.client import gaussian_noise
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.models.split_files import OwnSplits
from quorate.client.models.split_results import _run_tail
from quorate.errors import (
    BadCut,
    BadEpsilon,
    ContradictoryOptions,
    InvalidField,
    MalformedBytes,
    NotOnShares,
    PolicyRefused,
    ReadableActivations,
    WideBottleneck,
)
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.model.job_parts.model_split import READABLE
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.serialization.codec import decode
from quorate.model.units import JobId
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.privacy.tiers import tier_called

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize("epsilon", [0, -1, 0.0001, 1000.5, math.nan, math.inf, "64"])
def test_a_bad_epsilon_is_refused(epsilon: Any) -> None:
    with pytest.raises(BadEpsilon, match=r"0\.001 to 1000"):
        Split(example("topics"), epsilon=epsilon)


@pytest.mark.parametrize("cut", [(1,), (1, 2, 3), (-1, 2), (1.5, 2), (1, 9)])
def test_a_bad_cut_is_refused(cut: Any) -> None:
    with pytest.raises(BadCut):
        Split(example("topics"), cut)


def test_each_draft_has_its_own_noise_and_one_fingerprint() -> None:
    model = Split(example("topics"), epsilon=64)
    one, other = model.draft(LETTER), model.draft(LETTER)
    assert [values.shape for values in unpacked_arrays(one.input).values()] == [(1, 6)]
    assert one.input != other.input
    assert one.fingerprint == other.fingerprint != model.draft("the bank").fingerprint
    assert one.limits == model.draft(LETTER * 50).limits, "nothing public tells the length"
    with pytest.raises(WideBottleneck, match="one row"):
        model.draft(np.ones((2, 5), "int64"))


def test_the_noise_that_is_sent_is_that_of_the_signed_epsilon() -> None:
    """600 values give the deviation to 3 %, so chance alone never leaves the margin."""
    model = Split(example("topics"), epsilon=16, allow=[READABLE])
    drafts = [model.draft(LETTER) for _ in range(100)]
    sent = np.concatenate([values for draft in drafts for values in unpacked_arrays(draft.input).values()])
    assert drafts[0].split.terms.epsilon_milli == 16_000
    assert sent.var(0, ddof=1).mean() ** 0.5 == pytest.approx(
        gaussian_noise.deviation(16_000) / gaussian_noise.GRID, rel=0.2
    )


def test_a_readable_cut_is_refused_by_client_and_node_unless_it_is_allowed() -> None:
    with pytest.raises(ReadableActivations, match="100 % of the words"):
        Split(example("topics"), (0, 3)).draft(LETTER)
    draft = Split(example("topics"), (0, 3), allow=[READABLE]).draft(LETTER)
    nobody: Any = bytes(32)
    core = quoted_core(draft, Parties(nobody, nobody, nobody), 0)  # type: ignore[arg-type]
    draft.tier.public.require_options(core)
    with pytest.raises(ReadableActivations):
        draft.tier.public.require_options(replace(core, demands=replace(core.demands, allow=())))
    with pytest.raises(InvalidField, match="split"):
        replace(core, privacy=())
    with pytest.raises(ContradictoryOptions, match="a model that was cut into parts"):
        dataclasses.replace(draft, privacy=())


def test_a_whole_model_never_runs_under_the_name_of_a_split() -> None:
    with pytest.raises(ContradictoryOptions, match="a model that was cut into parts"):
        Job.builder().model(example("topics"), LETTER).privacy("split").build()


def test_the_test_runs_once_and_its_highest_figure_counts() -> None:
    notes: list[str] = []
    own = Split(example("topics"), epsilon=64, note=notes.append).recovery
    real = Split(example("topics"), epsilon=64, samples=example("topics").with_suffix(".txt")).recovery
    assert real.percent > own.percent
    assert Split(example("topics"), epsilon=64, note=notes.append).recovery == real
    assert len(notes) == 1


async def test_the_tail_refuses_what_is_not_its_activations(home: Path) -> None:
    ends, own, job = Split(example("topics"), epsilon=64).draft(LETTER).split, OwnSplits(home), JobId(bytes(32))
    assert ends
    own.begin(job, ends)
    good, dice = packed_arrays({"relu_9": np.ones((1, 64), "float32")}), Random(1)
    assert list(unpacked_arrays(await _run_tail(good, own.of_job(job), own))) == ["topic"]
    others = ({}, {"relu_9": np.ones(3)}, {"relu_9": np.ones((1, 63), "float32")}, {"other": np.ones(1)})
    for bad in (*map(packed_arrays, others), *(good[: dice.randrange(len(good))] + b"?" * 300 for _ in range(30))):
        with pytest.raises(MalformedBytes):
            await _run_tail(bad, own.of_job(job), own)


def test_combinations_have_any_order() -> None:
    assert tier_called("enclave, split") is tier_called("split,enclave")
    assert tier_called("split,shares").follows_shares
    for word in ("split,split", "shares,enclave", "split,", "shares,split,enclave"):
        with pytest.raises(PolicyRefused, match="nothing weaker"):
            tier_called(word)


def test_shares_open_only_the_bottleneck_and_hide_the_weights() -> None:
    model, sound = Split(example("sounds"), epsilon=64, privacy="shares,split"), array("sounds", "sound")
    circuit = check(plan := decode(model.on_shares(sound).module, Plan))
    assert len(model.on_shares(sound).module) < 4096, "the 22,000 weights are not in the plan"
    zeros = [np.zeros(one.shape, "int64") for one in plan.inputs]
    assert [one.shape for one in evaluate(circuit, zeros)] == [(1, 4)]
    with pytest.raises(ContradictoryOptions, match="after"):
        model.draft(sound)
    with pytest.raises(ContradictoryOptions, match="only at a bottleneck"):
        Split(example("sounds"), privacy="shares,split")
    with pytest.raises(NotOnShares, match="Gather"):
        Split(example("topics"), epsilon=64, privacy="shares,split").on_shares(LETTER)


def test_the_command_says_what_its_figure_shows(home: Path) -> None:
    topics = str(example("topics"))
    said = quorate(home, "model", "test", topics, "--epsilon", "64").stdout
    assert "a better one may recover more; the noise of epsilon 64 (weak) leaves" in said
    assert "too weak to test this cut" in quorate(home, "model", "test", topics).stdout
    found = json.loads(quorate(home, "model", "test", topics, "--cut", "0,3", "--json").stdout)
    assert (found["recovered_percent"], found["depths"]) == (100, [0, 3])
    is_refused(quorate(home, "model", "test", topics, "--cut", "gemm_2"), "BadCut")
    is_refused(quorate(home, "run", topics, "--epsilon", "1"), "ContradictoryOptions", "needs --privacy split")
    is_refused(quorate(home, "run", "x.wasm", "--privacy", "split"), "ContradictoryOptions", "only for a model")
