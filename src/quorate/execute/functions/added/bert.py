"""Describes a BERT sentence encoder from its files in the format of sentence-transformers."""

from __future__ import annotations

import re

from quorate.execute.functions.added.family import V2, Config, Description, Family, ModelFiles, Needs, unsupported
from quorate.model.units import MIB

POOLING = "1_Pooling/config.json"
NORMALIZE = "2_Normalize/config.json"
SENTENCES = "sentence_bert_config.json"
MODULES = [("Transformer", ""), ("Pooling", "1_Pooling"), ("Normalize", "2_Normalize")]
POOLING_MODES = ("pooling_mode_mean_tokens", "pooling_mode_cls_token")
WIDTH_MAX = 1024  # the largest `hidden_size`
TOKENS_MAX = 512
_WITHOUT_LOWER_CASE = "save it with its original tokenizer and without do_lower_case, and pass it lower-case text"
_PACKAGE = re.compile(r"^sentence_transformers\.(models|(base|sentence_transformer)\.modules)\.(\w+\.)?")


def describe(config: Config, files: ModelFiles) -> Description:
    """Check the encoder, its later steps and the tokenizer. The variant V2 reads sentence-transformers 5.4's layout."""
    config.choice("architectures", ["BertModel"])
    width = config.integer("hidden_size", 1, WIDTH_MAX)
    if width % config.integer("num_attention_heads", 1, 64):
        raise config.refused("num_attention_heads", "a divisor of hidden_size")
    layer = width * (4 * width + 2 * config.integer("intermediate_size", 1, 8192))
    positions = config.integer("max_position_embeddings", 3, 8192)
    embeddings = width * (config.integer("vocab_size", 1, 600_000) + positions)
    parameters = embeddings + layer * config.integer("num_hidden_layers", 1, 48)
    config.number("layer_norm_eps", 1e-15, 1e-2)
    config.choice("hidden_act", "gelu")
    config.choice("position_embedding_type", "absolute")
    config.choice("is_decoder", False)
    config.choice("add_cross_attention", False)
    tokens = ("pad_token_id", "bos_token_id", "eos_token_id", "type_vocab_size")
    config.refuse_others(*tokens, "id2label", "label2id", "tie_word_embeddings")
    _check_modules(files)
    pooling = files.config(POOLING)
    _check_pooling(pooling, width)
    sentences = files.config(SENTENCES)
    _check_transformer(sentences, files.config("tokenizer_config.json"), positions)
    _check_tokenizer(files)
    paths = ("tokenizer.json", SENTENCES, "modules.json", POOLING)
    if pooling.get("pooling_mode") or not sentences.get("max_seq_length"):
        return Description((*paths, "tokenizer_config.json"), parameters, V2)
    return Description(paths, parameters)


def _check_transformer(sentences: Config, tokenizer: Config, positions: int) -> None:
    """Check the first module. Since sentence-transformers 5.4, its maximum length is saved with the tokenizer."""
    tokens_max = min(positions, TOKENS_MAX)
    if sentences.get("max_seq_length") is not None:
        sentences.integer("max_seq_length", 3, tokens_max)
    elif positions > tokens_max or tokenizer.number("model_max_length", 3, 1e40, positions) < positions:
        tokenizer.integer("model_max_length", 3, tokens_max)
    if sentences.get("do_lower_case"):
        raise sentences.refused("do_lower_case", "False", _WITHOUT_LOWER_CASE)
    sentences.choice("transformer_task", "feature-extraction")
    sentences.choice("modality_config", {"text": {"method": "forward", "method_output_name": "last_hidden_state"}})
    sentences.choice("module_output_name", "token_embeddings")
    sentences.refuse_others("unpad_inputs")


def _check_modules(files: ModelFiles) -> None:
    if not files.has("modules.json"):
        raise unsupported("this BERT model has no modules.json, so it does not state how to embed a sentence")
    listed = files.json("modules.json")
    modules = [Config("an item of modules.json", item) for item in (listed if isinstance(listed, list) else [None])]
    found = [(_PACKAGE.sub("", str(item.get("type"))), item.get("path")) for item in modules]
    if found not in (MODULES, MODULES[:2]):
        names = ", ".join(name for name, _ in found)
        raise unsupported(f"modules.json lists {names!a:.120}, but only Transformer, Pooling, Normalize is supported")
    if found == MODULES and files.has(NORMALIZE):
        scaling = files.config(NORMALIZE)
        scaling.choice("module_input_name", "sentence_embedding")
        scaling.choice("module_output_name", "sentence_embedding", None)
        scaling.refuse_others()
    if files.has("config_sentence_transformers.json"):
        library = files.config("config_sentence_transformers.json")
        library.choice("default_prompt_name", None)
        if library.get("truncate_dim") is not None:
            raise library.refused("truncate_dim", "None", "save it without truncate_dim")
        library.choice("model_type", "SentenceTransformer")
        library.refuse_others("__version__", "prompts", "similarity_fn_name", "requirements")


def _check_pooling(pooling: Config, width: int) -> None:
    pooling.choice("word_embedding_dimension", width)
    pooling.choice("embedding_dimension", width)
    if "pooling_mode" in pooling.values:
        if pooling.get("pooling_mode") not in ("mean", "cls", ["mean"], ["cls"]):
            raise pooling.refused("pooling_mode", "either 'mean' or 'cls'")
        pooling.refuse_others("include_prompt")
        return
    modes = [key for key, value in pooling.values.items() if key.startswith("pooling_mode_") and value is not False]
    if POOLING_MODES[0] not in pooling.values:  # the library would add the mean to any other mode
        raise pooling.refused(POOLING_MODES[0], "true or false")
    if len(modes) != 1 or modes[0] not in POOLING_MODES or pooling.get(modes[0]) is not True:
        raise unsupported(f"{POOLING} selects {modes!a:.120}, but only {' or '.join(POOLING_MODES)} is supported")
    pooling.refuse_others("include_prompt", *(key for key in pooling.values if key.startswith("pooling_mode_")))


def _check_tokenizer(files: ModelFiles) -> None:
    """Refuse a tokenizer that the reference library would use differently from what tokenizer.json specifies."""
    tokenizer = files.config("tokenizer.json")
    processor = tokenizer.section("post_processor")
    if processor.get("type") != "BertProcessing":
        single = processor.get("single")
        kinds = [list(item) for item in single if isinstance(item, dict)] if isinstance(single, list) else []
        if kinds != [["SpecialToken"], ["Sequence"], ["SpecialToken"]]:
            raise processor.refused("single", "one special token at each end of a text")
    splitter = tokenizer.section("pre_tokenizer")
    steps = splitter.get("pretokenizers")
    if splitter.get("type") != "BertPreTokenizer" and not (
        isinstance(steps, list) and steps[:1] == [{"type": "WhitespaceSplit"}]
    ):
        raise splitter.refused("type", "a pre-tokenizer that splits at white space")
    options = files.config("tokenizer_config.json")
    options.choice("truncation_side", "right")
    if "truncation_side" not in options.values:
        tokenizer.section("truncation").choice("direction", "Right")
    options.choice("split_special_tokens", False)
    options.choice("auto_map", None)
    plain = ("PreTrainedTokenizerFast", "TokenizersBackend")
    if options.choice("tokenizer_class", "BertTokenizer", "BertTokenizerFast", *plain) in plain:
        return
    normalizer = tokenizer.section("normalizer")
    if isinstance(parts := normalizer.get("normalizers"), list) and {"type": "Lowercase"} in parts:
        cause = "tokenizer.json has the Lowercase step that do_lower_case adds, which is not supported"
        raise unsupported(cause, _WITHOUT_LOWER_CASE)
    normalizer.choice("type", "BertNormalizer")
    overrides = (
        ("do_lower_case", "lowercase", True),
        ("strip_accents", "strip_accents", None),
        ("tokenize_chinese_chars", "handle_chinese_chars", True),
    )
    for option, key, default in overrides:
        if options.get(option, default) != normalizer.get(key, default):
            raise options.refused(option, f"the value of {key} in tokenizer.json")


def needs(millions: int, variant: str) -> Needs:
    """Estimate the model's resource needs by scaling the measurements of all-minilm-l6-v2."""
    if variant not in ("", V2):
        raise ValueError(variant)
    weights_bytes = 4_100_000 * millions
    return Needs(weights_bytes + 16 * MIB, weights_bytes * 5 // 4 + 96 * MIB, 256 * MIB, max(0.5, millions / 25))


FAMILY = Family(
    word="bert",
    like="all-minilm-l6-v2",
    recognises=lambda config: config.get("model_type") == "bert",
    describe=describe,
    needs=needs,
    targets={
        "": "quorate_models.sentence_encoder:SentenceEncoder",
        V2: "quorate_models.sentence_encoder_v2:SentenceEncoderV2",
    },
)
