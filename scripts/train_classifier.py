"""Train the model of the function `classify`, and write it: `python scripts/train_classifier.py`.

The model is naive Bayes over runs of letters. It learns from `languages.txt` beside this file, written for it.
Its weights are rounded to whole numbers, so that every machine writes the same file.
"""

from __future__ import annotations

from pathlib import Path

import numpy
from onnx import TensorProto, helper, numpy_helper

from quorate_functions.classify import FEATURES, LANGUAGES, MODEL, features_of

STEPS_PER_NAT = 16
SMOOTHING = 0.3
OVERLAP = 4
"""Each letter is part of several features. Without this divisor the model would be sure of everything."""


def trained() -> bytes:
    counts = numpy.full((FEATURES, len(LANGUAGES)), SMOOTHING)
    for line in Path(__file__).with_name("languages.txt").read_text("utf-8").splitlines():
        language, _, text = line.partition(" ")
        counts[:, LANGUAGES.index(language)] += numpy.bincount(list(features_of(text)), minlength=FEATURES)
    surprise = numpy.rint(-STEPS_PER_NAT * numpy.log(counts / counts.sum(axis=0))).astype("uint8")
    scale = numpy.array(-1 / (STEPS_PER_NAT * OVERLAP), "float32")
    graph = helper.make_graph(
        [
            helper.make_node("Cast", ["surprise"], ["weights"], to=TensorProto.FLOAT),
            helper.make_node("MatMul", ["counts", "weights"], ["sums"]),
            helper.make_node("Mul", ["sums", "scale"], ["scores"]),
            helper.make_node("Softmax", ["scores"], ["odds"]),
        ],
        "languages",
        [helper.make_tensor_value_info("counts", TensorProto.FLOAT, ["texts", FEATURES])],
        [helper.make_tensor_value_info("odds", TensorProto.FLOAT, ["texts", len(LANGUAGES)])],
        [numpy_helper.from_array(surprise, "surprise"), numpy_helper.from_array(scale, "scale")],
    )
    return bytes(
        helper.make_model(graph, ir_version=9, opset_imports=[helper.make_opsetid("", 17)]).SerializeToString()
    )


if __name__ == "__main__":
    MODEL.write_bytes(trained())
