"""A Llama, T5 or ResNet model is described from its configuration, or refused by the name of a setting."""

import json

import numpy as np
import pytest
from safetensors.numpy import save_file

from quorate.errors import InvalidField
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.added.sources import describe_directory
from quorate.products.models.client.precision import precision_of
from quorate_models.resnet import ImageClassifier

pytestmark = pytest.mark.slow

LANGUAGES = {"de": "German", "fr": "French", "ro": "Romanian"}
PHOTO = {"tag": "tv_in1k", "input_size": [3, 224, 224], "interpolation": "bilinear", "crop_pct": 0.875}
PHOTO |= {"mean": [0.5] * 3, "std": [0.25] * 3}
MODELS = {
    "llama": {
        "config": {"model_type": "llama", "hidden_size": 64, "intermediate_size": 128, "vocab_size": 32}
        | {"num_hidden_layers": 1, "num_attention_heads": 4},
        "generation_config": {"eos_token_id": [1, 2], "temperature": 0.2},
        "tokenizer": {"added_tokens": [{"id": 1, "content": "</s>"}]},
        "tokenizer_config": {"tokenizer_class": "GPT2Tokenizer", "chat_template": "{{ messages }}"},
    },
    "t5": {
        "config": {"model_type": "t5", "d_model": 8, "d_kv": 4, "d_ff": 8, "num_heads": 2, "num_layers": 1}
        | {"vocab_size": 32, "layer_norm_epsilon": 1e-6}
        | {
            "task_specific_params": {
                f"translation_en_to_{code}": {"prefix": f"translate English to {name}: "}
                for code, name in LANGUAGES.items()
            }
        },
        "generation_config": {},
        "tokenizer": {"model": {"vocab": [["<pad>", 0], ["</s>", 0], ["<unk>", 0]]}},
    },
    "resnet": {"config": {"architecture": "resnet18", "num_classes": 1000, "pretrained_cfg": PHOTO}},
}


def describe(folder, family, file="config", **changes):
    for name, content in MODELS[family].items():
        (folder / f"{name}.json").write_text(json.dumps(content | changes if name == file else content))
    (folder / "model.safetensors").touch()
    return describe_directory(folder)


@pytest.mark.parametrize(
    ("family", "task", "precision", "last_file"),
    [
        ("llama", "chat", "int8", "generation_config.json"),
        ("t5", "translate", "float32", "tokenizer.json"),
        ("resnet", "classify-image", "float32", "labels.json"),
    ],
)
def test_a_supported_model_gets_its_task_precision_and_files(tmp_path, family, task, precision, last_file):
    model = describe(tmp_path, family)
    assert (model.task, precision_of(model), model.files[-1].path) == (task, precision, last_file)


@pytest.mark.parametrize(
    ("family", "file", "key", "value"),
    [
        ("llama", "config", "rope_scaling", {"rope_type": "yarn", "factor": 2}),
        ("llama", "config", "rope_parameters", {"partial_rotary_factor": 0.5}),
        ("llama", "config", "rope_theta", "large"),
        ("llama", "config", "hidden_act", "gelu"),
        ("llama", "config", "intermediate_size", 100),
        ("llama", "config", "quantization_config", {"bits": 4}),
        ("llama", "config", "auto_map", {}),
        ("llama", "generation_config", "eos_token_id", 32),
        ("llama", "generation_config", "repetition_penalty", 1.1),
        ("llama", "generation_config", "suppress_tokens", [3]),
        ("llama", "tokenizer_config", "chat_template", None),
        ("llama", "tokenizer_config", "tokenizer_class", "OwnTokenizer"),
        ("llama", "tokenizer_config", "added_tokens_decoder", {"9": {"content": "<tool>"}}),
        ("t5", "config", "feed_forward_proj", "gated-gelu"),
        ("t5", "config", "tie_word_embeddings", False),
        ("t5", "config", "num_decoder_layers", 2),
        ("t5", "config", "relative_attention_num_buckets", 64),
        ("t5", "config", "task_specific_params", None),
        ("t5", "generation_config", "num_beams", 4),
        ("resnet", "config", "architecture", "resnet50d"),
        ("resnet", "config", "global_pool", "max"),
        ("resnet", "config", "model_args", {"output_stride": 8}),
        ("resnet", "config", "label_names", ["cat"]),
        ("resnet", "config", "pretrained_cfg", PHOTO | {"crop_mode": "squash"}),
        ("resnet", "config", "pretrained_cfg", PHOTO | {"input_size": [1, 224, 224]}),
    ],
)
def test_another_setting_is_refused_by_its_name(tmp_path, family, file, key, value):
    with pytest.raises(InvalidField, match=key):
        describe(tmp_path, family, file, **{key: value})


@pytest.mark.parametrize(("crop", "scaled"), [(0.875, 256), (0.95, 235), (1.0, 224)])
def test_the_name_tells_a_buyer_how_timm_prepares_a_photo(tmp_path, crop, scaled):
    photo = find_model(describe(tmp_path, "resnet", pretrained_cfg=PHOTO | {"crop_pct": crop}).name).settings
    assert (photo["size"], int(224 / photo["crop_fraction"]), photo["interpolation"]) == (224, scaled, "bilinear")


def test_a_resnet_of_other_classes_needs_and_uses_its_own_labels(tmp_path):
    with pytest.raises(InvalidField, match="label_names"):
        describe(tmp_path, "resnet", num_classes=2)
    labels = {"label_names": ["c", "d"], "label_descriptions": {"c": "cat", "d": "dog"}}
    assert len(describe(tmp_path, "resnet", num_classes=2, **labels).files) == 2
    tensors = {f"bn1.{name}": np.ones(4) for name in ("weight", "bias", "running_mean", "running_var")}
    tensors |= {"conv1.weight": np.ones((4, 3, 1, 1)), "fc.weight": np.zeros((2, 4)), "fc.bias": np.log([1, 3])}
    save_file(tensors, tmp_path / "model.safetensors")
    ImageClassifier.convert(tmp_path, tmp_path)
    model = ImageClassifier(tmp_path)
    model.load()
    assert model.call(*model.example()) == b"0.750  dog\n0.250  cat\n"
