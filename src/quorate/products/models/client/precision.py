"""Chooses between the 8-bit and the float32 build of a transcription model, which are separate catalogue entries."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from quorate.errors import InvalidField, NoSuchFunction
from quorate.execute.functions.catalogue import CatalogueModel, catalogue, models_of

TASK = "transcribe"
ARGUMENT = "precision="
FULL_SUFFIX = "-float32"
PRECISIONS = {
    "quorate_models.bert:Embedder": "float32",
    "quorate_models.chat:Chat": "int8",
    "quorate_models.resnet:ImageClassifier": "float32",
    "quorate_models.sentence_encoder:SentenceEncoder": "float32",
    "quorate_models.sentence_encoder_v2:SentenceEncoderV2": "float32",
    "quorate_models.translate:Translator": "float32",
    "quorate_models.translate_v2:TranslatorV2": "float32",
    "quorate_models.whisper:Transcriber": "int8",
    "quorate_models.whisper_float32:Float32Transcriber": "float32",
    "quorate_models.whisper_v2:TranscriberV2": "float32",
}


def precision_of(model: CatalogueModel) -> str | None:
    """Return the precision in which a model's weights are used, or None if its class does not state it."""
    return PRECISIONS.get(model.target)


def read_precision(words: Sequence[str]) -> str:
    """Return the precision that a model's arguments ask for, or an empty string."""
    asked = [word.removeprefix(ARGUMENT).lower() for word in words if word.startswith(ARGUMENT)]
    if asked and asked[0] not in PRECISIONS.values():
        raise InvalidField(f"there is no precision {asked[0][:30]!r}", field="precision", fix="pass int8 or float32")
    return asked[0] if asked else ""


def resolve_name(name: str, words: Sequence[str]) -> str:
    """Return the name of the model's float32 entry if the arguments ask for it, and otherwise `name`."""
    full_name = name + FULL_SUFFIX
    return full_name if full_name in catalogue() and read_precision(words) == "float32" else name


def list_models(task: str, words: Sequence[str]) -> list[CatalogueModel]:
    """Return the models of a task that have the precision that the arguments ask for, the best first."""
    asked = read_precision(words) if task == TASK else ""
    return [model for model in models_of(task) if not asked or precision_of(model) == asked]


def narrow_sellers(task: str, words: Sequence[str], sold: Counter[str]) -> Counter[str]:
    """Return the counts of sellers without the models of another precision. Raises NoSuchFunction if none is left."""
    if task != TASK or not (asked := read_precision(words)):
        return sold
    models = list_models(task, words)
    if not any(sold[model.name] for model in models):
        raise NoSuchFunction(
            f"no suitable provider sells a transcription model in {asked}",
            field="precision",
            fix=f"ask providers to run quorate function add {models[0].name}",
        )
    return Counter({model.name: sold[model.name] for model in models})


def remove_argument(model: CatalogueModel, words: Sequence[str]) -> tuple[str, ...]:
    """Return the arguments without `precision`, which the model does not read. Raise if the model's differs."""
    if (asked := read_precision(words)) and asked != precision_of(model):
        raise InvalidField(
            f"{model.name} runs in {precision_of(model)}, not in {asked}",
            field="precision",
            fix="omit the precision, or name the task transcribe instead of a model",
        )
    return tuple(word for word in words if not word.startswith(ARGUMENT))
