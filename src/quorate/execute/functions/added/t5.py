"""Describes a translator of the original T5 architecture from its files in the format of transformers."""

from __future__ import annotations

from quorate.execute.functions.added.family import V2, Config, Description, Family, ModelFiles, Needs, unsupported
from quorate.execute.functions.added.generation import (
    GENERATION,
    check_generation,
    check_tokenizer_options,
    pads_or_truncates,
)
from quorate.model.units import MIB

LANGUAGES = {"de": "German", "fr": "French", "ro": "Romanian"}
FIXED = {
    "architectures": ["T5ForConditionalGeneration"],
    "feed_forward_proj": "relu",
    "dense_act_fn": "relu",
    "is_gated_act": False,
    "tie_word_embeddings": True,
    "scale_decoder_outputs": True,
    "relative_attention_num_buckets": 32,
    "relative_attention_max_distance": 128,
    "is_encoder_decoder": True,
    "is_decoder": False,
}
TOKENS = {"decoder_start_token_id": 0, "pad_token_id": 0, "eos_token_id": 1}


def describe(config: Config, files: ModelFiles) -> Description:
    """Check the architecture, trained tasks and tokenizer. One that pads or truncates needs the model's variant V2."""
    for key, value in (FIXED | TOKENS).items():
        config.choice(key, value)
    width, layers = config.integer("d_model", 1, 4096), config.integer("num_layers", 1, 48)
    config.choice("num_decoder_layers", layers, None)
    config.number("layer_norm_epsilon", 1e-15, 1e-2)
    attention = 4 * config.integer("num_heads", 1, 128) * config.integer("d_kv", 1, 256)
    layer = 3 * attention + 4 * config.integer("d_ff", 1, 65_536)
    # The converted model holds the embeddings twice.
    parameters = width * (2 * config.integer("vocab_size", 3, 600_000) + layers * layer)
    tasks = config.section("task_specific_params")
    for code, language in LANGUAGES.items():
        task, prefix = tasks.section(f"translation_en_to_{code}"), f"translate English to {language}: "
        if task.get("prefix") != prefix:
            raise task.refused("prefix", repr(prefix))
    config.refuse_others("initializer_factor", "n_positions", "output_past")
    if files.has(GENERATION):
        generation = files.config(GENERATION)
        for key, value in TOKENS.items():
            generation.choice(key, value, [value])
        check_generation(generation)
    _check_tokenizer(files)
    return Description(("tokenizer.json",), parameters, V2 if pads_or_truncates(files) else "")


def _check_tokenizer(files: ModelFiles) -> None:
    if files.has("tokenizer_config.json"):
        check_tokenizer_options(files).choice("tokenizer_class", "T5Tokenizer", "T5TokenizerFast")
    model = files.config("tokenizer.json").section("model")
    vocabulary = model.get("vocab")
    first = [item[:1] for item in vocabulary[:3] if isinstance(item, list)] if isinstance(vocabulary, list) else []
    if first != [["<pad>"], ["</s>"], ["<unk>"]]:
        raise unsupported("the vocab of tokenizer.json does not start with <pad>, </s> and <unk>")


def needs(millions: int, variant: str) -> Needs:
    """Estimate the model's resource needs by scaling the measurements of t5-small and t5-base."""
    if variant not in ("", V2):
        raise ValueError(variant)
    weights_bytes = 4_100_000 * millions
    return Needs(weights_bytes + 16 * MIB, weights_bytes + 128 * MIB, (256 + 4 * millions) * MIB, max(1, millions / 25))


FAMILY = Family(
    "t5",
    "t5-small",
    lambda config: config.get("model_type") == "t5",
    describe,
    needs,
    {V2: "quorate_models.translate_v2:TranslatorV2"},
)
