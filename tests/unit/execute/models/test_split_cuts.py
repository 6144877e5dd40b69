"""Where a model can be cut, that its parts equal the whole, and what the inversion test finds."""

from __future__ import annotations

from importlib.resources import files
from typing import Any

import pytest
from tests.support.models import onnx_models as made
from tests.support.models.onnx_models import FLOAT, node, np, port
from tests.support.models.split_models import LETTER, TRAIN, array, example, weights_of

from quorate.client import gaussian_noise
from quorate.errors import BadCut, InvalidField, WideBottleneck, WrongTensor
from quorate.execute.models.graph_checks import outline_of_model, parsed_model
from quorate.execute.models.numpy_arrays import packed_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.execute.models.split.cut_model import CutModel
from quorate.execute.models.split.samples import samples_of
from quorate.execute.models.split.tails import tail_input
from quorate.execute.models.split.worker_messages import CutModelAt, Recovery
from quorate.execute.models.tokenizer import TextReader

pytestmark = pytest.mark.slow

OWN_TEXTS = files("quorate.client.split").joinpath("samples.txt").read_bytes()
NOISE = gaussian_noise.deviation(64_000) / gaussian_noise.GRID
DICE = np.random.default_rng(1)
WEIGHTS = {name: DICE.standard_normal((8, 8)).astype("float32") / 3 for name in "abcd"}
RESIDUAL = made.model(
    [
        node("Shape", ["x"], ["form"]),
        node("MatMul", ["x", "a"], ["one"]),
        node("MatMul", ["one", "b"], ["inside"]),
        node("Mul", ["inside", "mask"], ["masked"]),
        node("Add", ["masked", "one"], ["two"]),
        node("Shape", ["two"], ["later"]),
        node("Reshape", ["two", "form"], ["again"]),
        node("MatMul", ["again", "c"], ["three"]),
        node("MatMul", ["three", "d"], ["four"]),
        node("Reshape", ["four", "later"], ["five"]),
        node("Mul", ["five", "mask"], ["y"]),
    ],
    [port("x", FLOAT, ["rows", 8]), port("mask", FLOAT, ["rows", 8])],
    [port("y", FLOAT, ["rows", 8])],
    WEIGHTS,
    labels="secret, names",
)
TWO_INPUTS = RESIDUAL.replace(b"mask", b"data")


def cut(model: bytes | str, places: Any = None, deviation: float = 0, samples: bytes | str = b"") -> CutModel:
    if isinstance(model, str):
        samples = example(model).with_name(samples).read_bytes() if isinstance(samples, str) else samples
        model = example(model).read_bytes()
    assert isinstance(samples, bytes)
    graph, order = parsed_model(model), CutModelAt(model, places, deviation, samples, OWN_TEXTS, b"")
    return CutModel(graph, samples_of(order, outline_of_model(graph)), places, deviation)


def off(parts: CutModel, whole: bytes, given: dict[str, Any]) -> float:
    sent, needs = parts.outgoing(given, {})
    found = ModelSession(parts.parts.tail).run(tail_input(ModelSession(parts.parts.middle).run(sent), needs))
    expected = ModelSession(whole).run(given)
    assert {name: one.shape for name, one in found.items()} == {name: one.shape for name, one in expected.items()}
    return max(float(np.abs(found[name] - expected[name]).max()) for name in expected)


@pytest.mark.parametrize("places", [None, (1, 2), (2, 3), ("one", "again"), ("two", "five")])
def test_masks_and_shapes_pass_a_cut(places: Any) -> None:
    given = {name: DICE.standard_normal((3, 8)).astype("float32") for name in ("x", "mask")}
    assert off(cut(RESIDUAL, places), RESIDUAL, given) <= 1e-6


def test_the_middle_has_nothing_of_the_ends() -> None:
    parts = cut(RESIDUAL).parts
    assert [set(weights_of(part)) for part in parts[:3]] == [{"a"}, {"b", "c"}, {"d"}]
    assert (parts.work, sorted(parts.sent)) == ((64, 128, 64), ["form", "mask", "one"])
    assert b"secret" not in parts.middle


@pytest.mark.parametrize(
    ("model", "places", "words"),
    [
        (RESIDUAL, ("inside", 3), "does not separate the graph"),
        (RESIDUAL, ("x", 3), "input or output"),
        (RESIDUAL, (1, "y"), "input or output"),
        (RESIDUAL, ("a", 3), "no tensor that depends"),
        (RESIDUAL, (0, 3), "no cut at depth 0.*cut at depth 1, 2, 3"),
        (RESIDUAL, (1, 4), "no cut at depth 4"),
        (RESIDUAL, (2, 2), "does not come after the first"),
        (TWO_INPUTS, ("one", "three"), "does not separate the graph"),
        (made.CLASSIFIER, None, "has 1 layers"),
    ],
    ids=lambda value: "" if isinstance(value, bytes) else None,
)
def test_a_bad_cut_is_refused(model: bytes, places: Any, words: str) -> None:
    with pytest.raises(BadCut, match=words):
        cut(model, places)


def test_noise_needs_a_bottleneck_that_nothing_passes() -> None:
    with pytest.raises(WideBottleneck, match="side input"):
        cut(RESIDUAL, None, NOISE)
    with pytest.raises(WideBottleneck, match="1568 values"):
        cut("shapes", None, NOISE)


def test_the_image_network_equals_the_whole_and_the_middle_does_most_of_the_work() -> None:
    parts = cut("shapes")
    assert off(parts, example("shapes").read_bytes(), {"image": array("shapes", "shapes")}) <= 1e-6
    assert parts.parts.work == (14 * 14 * 8 * 9, 36 * 24 * 72 + 16 * 48 * 216 + 48 * 64, 64 * 4)
    assert parts.parts.work[1] >= 0.8 * sum(parts.parts.work)


@pytest.mark.parametrize(("name", "data"), [("shapes", "images"), ("sounds", "sounds")])
def test_the_examples_have_learnt_their_task(name: str, data: str) -> None:
    given, kinds = TRAIN[data](300, np.random.default_rng(2))
    model = ModelSession(example(name).read_bytes())
    (scores,) = model.run({model.outline.inputs[0].name: given}).values()
    assert (scores.argmax(1) == kinds).mean() > 0.9


@pytest.mark.parametrize(
    ("name", "places", "samples", "least"),
    [("topics", (0, 3), b"", 95), ("sounds", None, "sounds.npy", 35), ("shapes", None, "shapes.npy", 90)],
)
def test_the_attack_reads_early_layers(name: str, places: Any, samples: Any, least: int) -> None:
    found = cut(name, places, 0, samples).recovery()
    assert found.samples
    assert found.percent >= least


def test_an_attack_that_finds_nothing_without_noise_proves_nothing() -> None:
    assert cut("shapes", (3, 4)).recovery() == Recovery(100, 0)
    assert cut("shapes", (3, 4), 0, "shapes.npy").recovery().samples == 200, "real samples find what ours miss"
    assert cut("topics").recovery() == Recovery(100, 0)


def test_noise_lowers_what_a_bottleneck_gives_away() -> None:
    little, much = (cut("topics", None, deviation, "topics.txt") for deviation in (NOISE, 30 * NOISE))
    assert much.recovery().percent < little.recovery().percent <= 20
    assert much.percent_kept() < 10 < 60 < little.percent_kept()


@pytest.mark.parametrize(
    ("name", "samples"),
    [("topics", b"one\ntwo\n"), ("topics", b"\xff"), ("shapes", b"a text"), ("shapes", b"\x93NUMPYcut off")],
)
def test_bad_samples_are_refused(name: str, samples: bytes) -> None:
    with pytest.raises((InvalidField, WrongTensor), match=r"^samples: "):
        cut(name, None, 0, samples)


def test_a_raw_first_layer_gives_the_input_back() -> None:
    """This is why `shares,split` opens nothing but the bottleneck."""
    sounds, parts = array("sounds", "sounds"), cut("sounds", None, NOISE)
    layers = parts.cutter.steps_to(parts.narrow)

    def explained(name: str) -> float:
        seen = ModelSession(parts.cutter.between("sound", name)).run({"sound": sounds})[name].astype(float)
        guesses = seen[180:] @ np.linalg.lstsq(seen[:180], sounds[:180], rcond=1e-6)[0]
        return float(1 - np.square(guesses - sounds[180:]).sum() / np.square(sounds[180:]).sum())

    assert explained(layers.steps[0].output) > 0.9
    assert explained(layers.steps[-1].output) < 0.1


def test_a_real_encoder_equals_the_whole_and_gives_its_words_away() -> None:
    parts, whole = cut("encoder", (1, 5)), example("encoder").read_bytes()
    outline = outline_of_model(parsed_model(whole))
    short, long = (TextReader(outline.metadata["tokenizer"]).tokens(t, outline.inputs).arrays for t in ("Hi", LETTER))
    assert max(off(parts, whole, short), off(parts, whole, long)) <= 1e-6
    assert len({len(packed_arrays(parts.outgoing(text, {})[0])) for text in (short, long)}) == 1, "they are padded"
    assert parts.parts.sent == ["/encoder/layer.0/output/LayerNorm/Add_1_output_0", "attention_mask"]
    assert parts.recovery().samples
    assert parts.recovery().percent > 95
    assert parts.percent_kept() < 25
