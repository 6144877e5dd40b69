"""Describes a ResNet from its files in the format of timm."""

from __future__ import annotations

import math
import re

from quorate.execute.functions.added.family import Config, Description, Family, ModelFiles, Needs, unsupported
from quorate.execute.functions.catalogue import PublishedFile, catalogue
from quorate.model.units import MIB

LIKE = "resnet18"  # the model of Quorate's catalogue whose task, class and wheels these models share
TRUNKS = {
    "resnet18": (11_180_000, 512),
    "resnet26": (13_950_000, 2048),
    "resnet34": (21_290_000, 512),
    "resnet50": (23_510_000, 2048),
    "resnet101": (42_510_000, 2048),
    "resnet152": (58_150_000, 2048),
    "wide_resnet50_2": (66_840_000, 2048),
    "wide_resnet101_2": (124_840_000, 2048),
}
"""The supported architectures, each with its number of weights before the classifier and of classifier inputs."""
INTERPOLATIONS = {"c": "bicubic", "l": "bilinear"}
SIDE_MIN, SIDE_MAX, SCALED_MAX = 32, 512, 999
IMAGENET_CLASSES = 1000
# configuration keys that do not affect the result
DESCRIPTIVE = (
    *("tag", "custom_load", "fixed_input_size", "num_classes", "pool_size", "first_conv", "classifier", "license"),
    *("test_input_size", "test_crop_pct", "min_input_size", "origin_url", "paper_ids", "paper_name", "description"),
    *("notes", "test_pool_size"),
)
FOR_TRAINING = ("drop_rate", "drop_path_rate", "drop_block_rate", "zero_init_last")


def describe(config: Config, files: ModelFiles) -> Description:
    """Check the architecture, labels and image preprocessing. Buyers read the last from the *variant* in its name."""
    if "architecture" not in config.values:
        raise unsupported("this ResNet has the layout of transformers, but only that of timm is supported")
    trunk, features = TRUNKS[config.choice("architecture", *TRUNKS)]
    config.choice("global_pool", "avg")
    classes = config.integer("num_classes", 1, 30_000)
    arguments = config.section("model_args")
    for key, value in {"num_classes": classes, "in_chans": 3, "global_pool": "avg"}.items():
        arguments.choice(key, value)
    arguments.refuse_others(*FOR_TRAINING)
    photo = config.section("pretrained_cfg")
    labels = _find_labels(config, photo, classes)
    config.refuse_others("num_features")
    return Description(labels, trunk + features * classes, _describe_photo(photo))


def _find_labels(config: Config, photo: Config, classes: int) -> tuple[PublishedFile, ...]:
    """Return the file with ImageNet's labels, or nothing if the model has its own."""
    names = config.get("label_names")
    if names is None and classes == IMAGENET_CLASSES and str(photo.get("tag")).endswith("in1k"):
        return tuple(file for file in catalogue()[LIKE].files if file.origin)
    if not isinstance(names, list) or len(names) != classes or not all(map(_is_label, names)):
        raise config.refused("label_names", "a list with one line of text for each class")
    descriptions = config.section("label_descriptions").values
    if descriptions and not all(_is_label(descriptions.get(name)) for name in names):
        raise config.refused("label_descriptions", "one line of text for each of label_names")
    return ()


def _is_label(value: object) -> bool:
    return isinstance(value, str) and value.isprintable()


def _describe_photo(photo: Config) -> str:
    """Return the variant, such as `224c256`: the crop's side, the interpolation, and the side before cropping."""
    size = photo.get("input_size")
    side = size[-1] if isinstance(size, list) and size else None
    if type(side) is not int or size != [3, side, side] or not SIDE_MIN <= side <= SIDE_MAX:
        raise photo.refused("input_size", f"a square of {SIDE_MIN} to {SIDE_MAX} pixels in three colors")
    for key, least in (("mean", -math.inf), ("std", 0)):
        values = photo.get(key)
        is_list = isinstance(values, list) and len(values) == len(size)
        if not is_list or not all(type(item) in (int, float) and least < item < math.inf for item in values):
            raise photo.refused(key, "a list of three numbers")
    photo.choice("crop_mode", "center")
    if "interpolation" not in photo.values:
        raise photo.refused("interpolation", "bicubic or bilinear")
    letters = {name: letter for letter, name in INTERPOLATIONS.items()}
    letter = letters[photo.choice("interpolation", *letters)]
    scaled = int(side / photo.number("crop_pct", SIDE_MAX / SCALED_MAX, 1))
    photo.refuse_others(*DESCRIPTIVE)
    return f"{side}{letter}{scaled}"


def needs(millions: int, variant: str) -> Needs:
    """Estimate the model's resource needs by scaling the measurements of resnet18 and resnet50."""
    found = re.fullmatch(r"([1-9]\d+)([cl])([1-9]\d+)", variant)
    if not found or not SIDE_MIN <= int(found[1]) <= min(SIDE_MAX, int(found[3])) or int(found[3]) > SCALED_MAX:
        raise ValueError(variant)
    side, scaled = int(found[1]), int(found[3])
    # The client computes int(size / crop_fraction). The half pixel keeps rounding from making that `scaled` - 1.
    photo: dict[str, int | float | str] = {"size": side, "crop_fraction": side / (scaled + 0.5)}
    photo["interpolation"] = INTERPOLATIONS[found[2]]
    weights_bytes, area = 4_100_000 * millions, max(1, (side / 224) ** 2)
    return Needs(weights_bytes + 4 * MIB, 2 * weights_bytes + 96 * MIB, 256 * MIB, 13 * millions * area, photo)


def is_resnet(config: Config) -> bool:
    """Return whether this is any ResNet, even an unsupported one, so that `describe` can explain the refusal."""
    return "resnet" in str(config.get("architecture") or config.get("model_type"))


FAMILY = Family("resnet", LIKE, is_resnet, describe, needs)
