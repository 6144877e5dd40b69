"""Describes a chat model of the Llama architecture from its files in the format of transformers."""

from __future__ import annotations

import math
import re

from quorate.errors import InvalidField
from quorate.execute.functions.added.family import Config, Description, Family, ModelFiles, Needs, unsupported
from quorate.execute.functions.added.generation import GENERATION, check_generation, check_tokenizer_options
from quorate.model.units import MIB
from quorate_models import llama_config

TEMPLATE = "chat_template.jinja"
OPTIONAL = (GENERATION, TEMPLATE, "special_tokens_map.json")
TEMPLATE_TOKENS = {"bos_token", "eos_token", "unk_token", "sep_token", "pad_token", "cls_token", "mask_token"}
CACHE_STEP_BYTES = 64 * MIB
"""The *variant*, a part of the model's name such as `k3`, gives the size of a full key-value cache in this unit."""
PARSED = (*llama_config.Config._fields, "head_dim", "rope_theta", "rope_scaling", "rope_parameters")


def describe(config: Config, files: ModelFiles) -> Description:
    """Check the architecture, end-of-sequence tokens and tokenizer. The chat template is parsed only in the jail."""
    config.choice("architectures", ["LlamaForCausalLM"])
    config.choice("hidden_act", "silu")
    config.choice("rope_interleaved", False)
    config.integer("num_hidden_layers", 1, 128)
    try:
        shape = llama_config.Config.parse(config.values)
    except ValueError as error:
        raise unsupported(f"in config.json, {error}") from None
    config.refuse_others(*PARSED, "bos_token_id", "eos_token_id", "pad_token_id", "pretraining_tp", "is_llama_config")
    generation = files.config(GENERATION) if files.has(GENERATION) else config
    given = generation.get("eos_token_id")
    ends = given if isinstance(given, list) else [given]
    if not ends or not all(type(end) is int and 0 <= end < shape.vocab_size for end in ends):
        raise generation.refused("eos_token_id", "one or more tokens of the vocabulary")
    if generation is not config:
        check_generation(generation)
    _check_tokenizer(files)
    shared = 2 * shape.num_key_value_heads * shape.head_size
    layer = 2 * shape.num_attention_heads * shape.head_size + shared + 3 * shape.intermediate_size
    tables = shape.vocab_size * (1 if shape.tie_word_embeddings else 2)
    cache_bytes = 4 * shared * shape.num_hidden_layers * shape.max_position_embeddings
    return Description(
        ("tokenizer.json", "tokenizer_config.json", *filter(files.has, OPTIONAL)),
        shape.hidden_size * (tables + shape.num_hidden_layers * layer),
        f"k{math.ceil(cache_bytes / CACHE_STEP_BYTES)}",
    )


def _check_template(files: ModelFiles, options: Config) -> None:
    """Refuse a chat template that uses a model-specific token name, which would be rendered as an empty string."""
    template = files.text(TEMPLATE) if files.has(TEMPLATE) else options.get("chat_template")
    if not template:
        raise unsupported("this Llama model has no chat_template, so it does not state how to spell a conversation")
    names = {key for key, value in options.values.items() if key.endswith("_token") and isinstance(value, str | dict)}
    for key in ("extra_special_tokens", "model_specific_special_tokens"):
        if isinstance(named := options.get(key), dict):
            names.update(named)
    if used := (names - TEMPLATE_TOKENS).intersection(re.findall(r"\w+", str(template))):
        message = f"the chat_template uses {min(used)!a:.60}, but only standard names such as eos_token are supported"
        raise InvalidField(
            message, field="model", fix="replace that name in the template with the token's text in quotes"
        )


def _check_tokenizer(files: ModelFiles) -> None:
    """Refuse a tokenizer that transformers would use differently from what tokenizer.json specifies."""
    options = check_tokenizer_options(files)
    _check_template(files, options)
    classes = ("PreTrainedTokenizerFast", "TokenizersBackend", "GPT2Tokenizer", "GPT2TokenizerFast")
    kind = options.choice("tokenizer_class", "LlamaTokenizer", "LlamaTokenizerFast", *classes)
    if not kind.startswith("Llama"):
        options.choice("add_prefix_space", False, None)
        return
    # For a Llama tokenizer class, transformers replaces the normalizer and the pre-tokenizer with its own.
    tokenizer = files.config("tokenizer.json")
    tokenizer.choice("normalizer", None)
    scheme = "never" if options.get("add_prefix_space") is False else "always" if options.get("legacy") else "first"
    splitter = {"type": "Metaspace", "replacement": "\u2581", "prepend_scheme": scheme, "split": False}
    if tokenizer.get("pre_tokenizer") != splitter:
        raise tokenizer.refused("pre_tokenizer", f"Metaspace with the prepend_scheme {scheme!r}")


def needs(millions: int, variant: str) -> Needs:
    """Estimate resources from measurements of SmolLM2. A weight takes one byte, and an embedding weight up to five."""
    if not re.fullmatch(r"k[1-9]\d{0,2}", variant):
        raise ValueError(variant)
    weights_bytes = 1_000_000 * (millions + min(4 * millions, 300 + millions // 5))
    call_bytes = int(variant[1:]) * CACHE_STEP_BYTES + 384 * MIB
    return Needs(weights_bytes + 16 * MIB, weights_bytes + 144 * MIB, call_bytes, 25 + millions / 5)


FAMILY = Family(
    "llama", "smollm2-135m", lambda config: config.get("model_type") == "llama", describe, needs, reads_shards=True
)
