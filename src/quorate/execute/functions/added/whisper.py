"""Describes a multilingual Whisper model that has the same vocabulary and spectrogram as those in the catalogue."""

from __future__ import annotations

import json

from quorate.execute.functions.added.family import V2, Config, Description, Family, ModelFiles, Needs, unsupported
from quorate.execute.functions.added.generation import GENERATION, check_generation, pads_or_truncates
from quorate.model.units import MIB
from quorate_models.whisper_defaults import read_defaults

PREPROCESSOR = "preprocessor_config.json"
PROCESSOR = "processor_config.json"
HEAD_SIZE = 64
VOCABULARY = 51865
FIXED = {
    "activation_function": "gelu",
    "scale_embedding": False,
    "tie_word_embeddings": True,
    "is_encoder_decoder": True,
    "num_mel_bins": 80,
    "max_source_positions": 1500,
    "max_target_positions": 448,
}
TOKENS = {"eos_token_id": 50257, "decoder_start_token_id": 50258}
SOUND = {"feature_size": 80, "sampling_rate": 16000, "hop_length": 160, "n_fft": 400, "chunk_length": 30}
FOR_TRAINING = (
    *("init_std", "encoder_layerdrop", "decoder_layerdrop", "apply_spec_augment", "mask_time_prob", "mask_time_length"),
    *("mask_time_min_masks", "mask_feature_prob", "mask_feature_length", "mask_feature_min_masks"),
)
UNUSED = ("classifier_proj_size", "use_weighted_layer_sum", "median_filter_width", "num_hidden_layers")
SET_BY_DECODER = ("bos_token_id", "pad_token_id", "forced_decoder_ids", "begin_suppress_tokens", "max_length")
"""Keys that our decoder sets itself by Whisper's timestamp rules. `read_defaults` finds a forced language or task."""


def describe(config: Config, files: ModelFiles) -> Description:
    """Check the architecture, special tokens and spectrogram. The variant V2 runs what the original class cannot."""
    if config.get("vocab_size") != VOCABULARY:
        raise config.refused("vocab_size", f"{VOCABULARY}, as in the multilingual models before large-v3,")
    config.choice("architectures", ["WhisperForConditionalGeneration"])
    for key, value in (FIXED | TOKENS).items():
        config.choice(key, value)
    width = config.integer("d_model", HEAD_SIZE, 1280)
    if width % HEAD_SIZE:
        raise config.refused("d_model", f"a multiple of {HEAD_SIZE}")
    parameters = width * (VOCABULARY + 2000 + 3 * width)
    for part, squares in (("encoder", 4), ("decoder", 8)):
        config.integer(f"{part}_attention_heads", width // HEAD_SIZE, width // HEAD_SIZE)
        layer = width * (squares * width + 2 * config.integer(f"{part}_ffn_dim", 1, 5120))
        parameters += layer * config.integer(f"{part}_layers", 1, 32)
    config.refuse_others(*FOR_TRAINING, *UNUSED, *SET_BY_DECODER, "suppress_tokens")
    defaults = _check_generation(files.config(GENERATION), config.get("forced_decoder_ids"))
    _check_sound(files)
    lists_filters = files.has(PREPROCESSOR) and isinstance(files.config(PREPROCESSOR).get("mel_filters"), list)
    if pads_or_truncates(files) or defaults or not lists_filters:
        return Description(("tokenizer.json", GENERATION), parameters, V2)
    return Description(("tokenizer.json", GENERATION, PREPROCESSOR), parameters)


def _check_sound(files: ModelFiles) -> None:
    """Check the spectrogram's settings. transformers 5 saves them with the processor, and looks there first."""
    processor = Config(PROCESSOR, files.json(PROCESSOR) if files.has(PROCESSOR) else {})
    section = next(filter(processor.get, ("feature_extractor", "audio_processor")), None)
    sound = processor.section(section) if section else files.config(PREPROCESSOR)
    for key, value in (SOUND | {"dither": 0, "padding_value": 0, "padding_side": "right"}).items():
        sound.choice(key, value)
    derived = ("mel_filters", "n_samples", "nb_max_frames")
    sound.refuse_others(*derived, "feature_extractor_type", "processor_class", "return_attention_mask")


def _check_generation(config: Config, older_forced: object) -> dict[str, str]:
    """Check the generation settings, and return the model's own defaults for the arguments of a call.

    `older_forced` holds the forced tokens of config.json. transformers falls back to them, but our decoder does not.
    """
    fixed = {"is_multilingual": True, "no_timestamps_token_id": 50363, "prev_sot_token_id": 50361}
    for key, value in TOKENS.items():
        config.choice(key, value, [value])
    for key, value in (fixed | {"max_initial_timestamp_index": 50, "do_sample": False, "temperature": 1}).items():
        config.choice(key, value)
    for key, kind in (("lang_to_id", dict), ("task_to_id", dict), ("suppress_tokens", list)):
        if not isinstance(config.get(key), kind):
            raise config.refused(key, "a collection of tokens")
    check_generation(config, *SET_BY_DECODER, "alignment_heads", "return_timestamps", "language", "task")
    try:
        defaults = read_defaults(config.values)
        fallback = read_defaults({**config.values, "forced_decoder_ids": older_forced})
    except ValueError as key:
        raise config.refused(str(key), f"a {key} of Whisper") from None
    if config.get("forced_decoder_ids") is None and fallback != defaults:
        raise unsupported(
            f"config.json forces a language or task with forced_decoder_ids, but only {GENERATION} may do so",
            f"set {json.dumps(fallback)[1:-1]} in {GENERATION}, in a local copy if the model is from the hub",
        )
    return defaults


def needs(millions: int, variant: str) -> Needs:
    """Estimate the model's resource needs by scaling the measurements of the catalogue's three Whisper sizes."""
    if variant not in ("", V2):
        raise ValueError(variant)
    weights_bytes = 4_100_000 * millions
    loaded_bytes = weights_bytes * 6 // 5 + 120 * MIB
    return Needs(weights_bytes * 3 // 2 + 16 * MIB, loaded_bytes, (512 + 2 * millions) * MIB, 9 * millions)


FAMILY = Family(
    "whisper",
    "whisper-tiny-float32",
    lambda config: config.get("model_type") == "whisper",
    describe,
    needs,
    {V2: "quorate_models.whisper_v2:TranscriberV2"},
)
