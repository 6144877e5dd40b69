"""Trains three small models on data that it makes up, and saves each with an input and with samples.

    python train.py [topics] [shapes] [sounds]

topics.onnx  tells the topic of a text        letter.txt  topics.txt   bottleneck of 6 values at depth 1
shapes.onnx  tells which shape an image shows photo.npy   shapes.npy   convolutions
sounds.onnx  tells which kind a sound is      sound.npy   sounds.npy   bottleneck of 4 values at depth 3

A model with a bottleneck is trained as it will be used: its values are clipped to length 1, and noise is added.
"""

import json
import sys
from pathlib import Path

import numpy as np
import onnx
from onnx import helper

TOPICS = {
    "health": "doctor fever pain clinic nurse tablets blood cough surgery patient therapy injury",
    "money": "bank loan debt salary invoice tax interest savings budget payment mortgage shares",
    "travel": "flight hotel train ticket airport luggage beach ferry visa journey island passport",
    "law": "court judge lawyer contract witness appeal trial verdict police fine lawsuit evidence",
    "sport": "team goal match coach league race stadium keeper final medal training referee",
    "food": "recipe oven flour butter soup dinner salad bread cheese garlic dessert kitchen",
}
FILLERS = (
    "the a my our your i we you he she they it is was has have will and but because since after before with from for "
    "to of in on at about this that not very again still soon today yesterday week month year please dear thanks "
    "friend mother brother neighbour new old long good bad said asked wrote needs wants came went back next last"
)
WORDS = ["[UNK]", *FILLERS.split(), *" ".join(TOPICS.values()).split()]
LETTER = "Dear doctor, my fever and the pain came back last week. The nurse said I will need new tablets soon.\n"
SHAPES = ["ring", "cross", "bar", "square"]
SOUNDS = ["tone", "chord", "rise", "hiss"]
TRAINING_NOISE = 0.25
"""About the deviation at epsilon 64."""


def texts(count, dice):
    topics = dice.integers(len(TOPICS), size=count)
    own = [words.split() for words in TOPICS.values()]
    made = []
    for topic in topics:
        words = [*dice.choice(own[topic], dice.integers(2, 6)), *dice.choice(WORDS[1:], dice.integers(8, 20))]
        made.append(" ".join(dice.permutation(words)))
    return made, topics


def images(count, dice):
    kinds = dice.integers(len(SHAPES), size=count)
    middle, size = dice.uniform(6, 10, (2, count, 1, 1)), dice.uniform(3, 5, (count, 1, 1))
    y, x = np.abs(np.indices((16, 16))[:, None] - middle)
    far, near = np.maximum(x, y), np.minimum(x, y)
    drawn = [np.abs(np.hypot(x, y) - size) < 0.8, (near < 0.8) & (far < size), (y < 0.8) & (x < size), far < size - 1]
    pixels = np.choose(kinds[:, None, None], drawn) + dice.normal(0, 0.1, (count, 16, 16))
    return pixels[:, None].astype(np.float32), kinds


def sounds(count, dice):
    """128 samples each, which are 16 ms at 8 kHz."""
    kinds, time = dice.integers(len(SOUNDS), size=count), np.arange(128)

    def wave(pitch):
        return np.sin(2 * np.pi * pitch * time + dice.uniform(0, 7, (count, 1)))

    pitch = dice.uniform(0.03, 0.15, (count, 1))
    chord = (wave(pitch) + wave(2 * pitch) + wave(3 * pitch)) / 3**0.5
    made = [wave(pitch), chord, wave(pitch + time / 1200), dice.normal(0, 0.7, (count, 128))]
    return (np.choose(kinds[:, None], made) + dice.normal(0, 0.05, (count, 128))).astype(np.float32), kinds


def trained(x, labels, widths, dice, narrow=None, steps=1500):
    """Dense layers with ReLU, trained with Adam. Layer `narrow` is the bottleneck: it is clipped and gets noise."""
    sizes = [x.shape[1], *widths]
    layers = [[dice.normal(0, (2 / a) ** 0.5, (a, b)), np.zeros(b)] for a, b in zip(sizes, widths, strict=False)]
    moments = [[[0, 0], [0, 0]] for _ in layers]
    for step in range(steps):
        chosen = dice.integers(len(x), size=64)
        given, sums = [x[chosen]], []
        for number, (weights, bias) in enumerate(layers, 1):
            sums.append(made := given[-1] @ weights + bias)
            noisy = number == narrow and made / _length(made) + dice.normal(0, TRAINING_NOISE, made.shape)
            given.append(noisy if number == narrow else np.maximum(made, 0))
        odds = np.exp(made - made.max(1, keepdims=True))
        slope = odds / odds.sum(1, keepdims=True) - np.eye(widths[-1])[labels[chosen]]
        for at in reversed(range(len(layers))):
            changes, slope = (given[at].T @ slope, slope.sum(0)), slope @ layers[at][0].T
            if at == narrow:
                unit = sums[at - 1] / (length := _length(sums[at - 1]))
                slope = (slope - (length > 1) * unit * (slope * unit).sum(1, keepdims=True)) / length
            else:
                slope *= given[at] > 0
            for values, change, moment in zip(layers[at], changes, moments[at], strict=True):
                moment[:] = 0.9 * moment[0] + 0.1 * change, 0.99 * moment[1] + 0.01 * change**2
                values -= 0.005 * (1 - step / steps) * moment[0] / (np.sqrt(moment[1]) + 1e-8)
    return layers


def _length(rows):
    return np.maximum(1, np.linalg.norm(rows, axis=1, keepdims=True))


class Chain:
    """An ONNX graph in which each node reads the one before."""

    def __init__(self, name, kind, shape):
        self.input, self.last = helper.make_tensor_value_info(name, kind, shape), name
        self.nodes, self.weights = [], []

    def add(self, operator, *others, **attributes):
        """`others` are weights, or names of earlier tensors."""
        names = [other if isinstance(other, str) else self.weight(other) for other in others]
        inputs = [*names, self.last] if operator == "Gather" else [self.last, *names]
        self.last = f"{operator.lower()}_{len(self.nodes)}"
        self.nodes.append(helper.make_node(operator, inputs, [self.last], **attributes))
        return self.last

    def weight(self, values):
        self.weights.append(onnx.numpy_helper.from_array(np.asarray(values, np.float32), f"w{len(self.weights)}"))
        return self.weights[-1].name

    def dense(self, layers, narrow=None):
        for number, (weights, bias) in enumerate(layers, 1):
            made = self.add("Gemm", weights, bias)
            if number == narrow:
                self.add("ReduceL2", axes=[1])
                length, self.last = self.add("Max", 1), made
                self.add("Div", length)
            elif number < len(layers):
                self.add("Relu")

    def model(self, output, labels, **metadata):
        self.nodes.append(helper.make_node("Softmax", [self.last], [output]))
        port = helper.make_tensor_value_info(output, onnx.TensorProto.FLOAT, ["rows", len(labels)])
        graph = helper.make_graph(self.nodes, output, [self.input], [port], self.weights)
        model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
        helper.set_model_props(model, {"labels": json.dumps(list(labels)), **metadata})
        return model


def topics_model(dice):
    made, topics = texts(6000, dice)
    counts = np.array(
        [np.bincount([WORDS.index(word) for word in text.split()], minlength=len(WORDS)) for text in made]
    )
    table = np.linalg.qr(dice.normal(size=(len(WORDS), len(WORDS))))[0] * 8
    table[0] = 0
    layers = trained(counts / counts.sum(1, keepdims=True) @ table, topics, [6, 64, 64, len(TOPICS)], dice, narrow=1)
    chain = Chain("input_ids", onnx.TensorProto.INT64, ["rows", "words"])
    chain.add("Gather", table)
    chain.add("ReduceMean", axes=[1], keepdims=0)
    chain.dense(layers, narrow=1)
    tokenizer = {
        "version": "1.0",
        "added_tokens": [],
        "normalizer": {"type": "Lowercase"},
        "pre_tokenizer": {"type": "Whitespace"},
        "model": {"type": "WordLevel", "vocab": {word: at for at, word in enumerate(WORDS)}, "unk_token": "[UNK]"},
    }
    return chain.model("topic", TOPICS, tokenizer=json.dumps(tokenizer))


def shapes_model(dice):
    """The three convolutions keep their random filters. Only the dense layers are trained."""
    x, kinds = images(1500, dice)
    chain = Chain("image", onnx.TensorProto.FLOAT, ["rows", 1, 16, 16])
    for channels, stride in ((8, 1), (24, 2), (48, 1)):
        filters = dice.normal(0, (2 / 9 / x.shape[1]) ** 0.5, (channels, x.shape[1], 3, 3)).astype(np.float32)
        windows = np.lib.stride_tricks.sliding_window_view(x, (3, 3), (2, 3))[:, :, ::stride, ::stride]
        x = np.maximum(np.einsum("ncyxij,kcij->nkyx", windows, filters, optimize=True), 0)
        chain.add("Conv", filters, strides=[stride, stride])
        chain.add("Relu")
    chain.add("GlobalMaxPool")
    chain.add("Flatten")
    chain.dense(trained(x.max((2, 3)), kinds, [64, len(SHAPES)], dice))
    return chain.model("shape", SHAPES)


def sounds_model(dice):
    """The first layer is fixed: it gives the power at 64 pitches."""
    x, kinds = sounds(6000, dice)
    angles = 2 * np.pi * np.outer(np.arange(128), np.arange(64)) / 128
    waves = np.hstack([np.cos(angles), np.sin(angles)]) * np.hanning(128)[:, None] / 16
    power = np.square(x @ waves).reshape(-1, 2, 64).sum(1)
    (first, bias), *rest = trained(power, kinds, [48, 4, 64, 64, len(SOUNDS)], dice, narrow=2, steps=2500)
    chain = Chain("sound", onnx.TensorProto.FLOAT, ["rows", 128])
    chain.add("Mul", chain.add("MatMul", waves))
    chain.dense([(np.vstack([first, first]), bias), *rest], narrow=2)
    return chain.model("kind", SOUNDS)


def save(name, folder=Path()):
    dice = np.random.default_rng(1)
    model = {"topics": topics_model, "shapes": shapes_model, "sounds": sounds_model}[name](dice)
    onnx.save(model, folder / f"{name}.onnx")
    if name == "topics":
        (folder / "letter.txt").write_text(LETTER)
        (folder / "topics.txt").write_text("\n".join(texts(200, dice)[0]) + "\n")
        return
    samples, kinds = (images if name == "shapes" else sounds)(200, dice)
    np.save(folder / f"{name}.npy", samples)
    np.save(folder / ("photo.npy" if name == "shapes" else "sound.npy"), samples[kinds == 1][:1])


if __name__ == "__main__":
    for asked in sys.argv[1:] or ("topics", "shapes", "sounds"):
        save(asked)
        print(f"wrote {asked}.onnx")
