"""The checks that the families of text-generating models share. Their *reference library* is transformers."""

from __future__ import annotations

from quorate.execute.functions.added.family import Config, ModelFiles, unsupported

GENERATION = "generation_config.json"
SET_BY_THE_CALL = ("do_sample", "temperature", "top_p", "top_k", "max_length", "max_new_tokens")
"""Settings for which the arguments of a call override the publisher's defaults."""
NEUTRAL = {
    **dict.fromkeys(("repetition_penalty", "encoder_repetition_penalty", "typical_p"), 1),
    **dict.fromkeys(("num_beams", "num_beam_groups", "num_return_sequences"), 1),
    **dict.fromkeys(("no_repeat_ngram_size", "encoder_no_repeat_ngram_size", "min_length"), 0),
    **dict.fromkeys(("epsilon_cutoff", "eta_cutoff", "diversity_penalty"), 0),
    "remove_invalid_values": False,
}
"""The values that disable these settings. The Seq2SeqTrainer of transformers 5 saves all of them."""
UNUSED = (
    *("_from_model_config", "bos_token_id", "pad_token_id", "cache_implementation", "output_scores"),
    *("return_dict_in_generate", "early_stopping", "length_penalty", "num_assistant_tokens", "target_lookbehind"),
    *("num_assistant_tokens_schedule", "assistant_confidence_threshold", "assistant_lookbehind"),
)
"""Settings that do not affect the chosen tokens in a search with one beam and without an assistant model."""
PROMPT_TOKENS_MAX = 256
"""A sentence for T5 and a prompt for Whisper stay below this length."""


def check_generation(generation: Config, *handled: str) -> None:
    """Refuse any setting that would make the reference library choose different tokens."""
    for key, value in NEUTRAL.items():
        generation.choice(key, value, None)
    generation.refuse_others(*SET_BY_THE_CALL, *UNUSED, *handled)


def pads_or_truncates(files: ModelFiles) -> bool:
    """Return whether tokenizer.json would change the length of a single prompt.

    transformers saves the padding and the truncation of a tokenizer's last call, but does not apply them to the next.
    """
    tokenizer = files.config("tokenizer.json")
    padding = tokenizer.section("padding")
    if padding.get("strategy", "BatchLongest") != "BatchLongest" or padding.get("pad_to_multiple_of"):
        return True
    return tokenizer.section("truncation").integer("max_length", 0, 2**64, PROMPT_TOKENS_MAX) < PROMPT_TOKENS_MAX


def check_tokenizer_options(files: ModelFiles) -> Config:
    """Return tokenizer_config.json. Refuse it if it needs custom code or adds tokens that tokenizer.json lacks."""
    options = files.config("tokenizer_config.json")
    options.choice("auto_map", None)
    options.choice("split_special_tokens", False)
    added = files.config("tokenizer.json").get("added_tokens")
    if not isinstance(added, list):
        raise unsupported("tokenizer.json has no list of added_tokens")
    known = {str(token.get("id")): token.get("content") for token in added if isinstance(token, dict)}
    listed = options.section("added_tokens_decoder")
    for number in listed.values:
        if known.get(number) != listed.section(number).get("content"):
            raise unsupported(f"{listed.path} and tokenizer.json disagree about the token {number!a:.20}")
    return options
