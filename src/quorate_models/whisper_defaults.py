"""Reads the language and the task that a Whisper model was tuned for. It needs no package."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorate_models.whisper_languages import language_code


def read_defaults(generation: Mapping[str, Any]) -> dict[str, str]:
    """Return the arguments to which generation_config.json gives another default than Whisper's own.

    Raises a ValueError whose text is the key that cannot be followed.
    """
    language = generation.get("language")
    task = generation.get("task")
    forced = generation.get("forced_decoder_ids")
    if language is None and task is None and isinstance(forced, list):
        language = next((name for name, token in generation["lang_to_id"].items() if [1, token] in forced), None)
        task = next((name for name, token in generation["task_to_id"].items() if [2, token] in forced), None)
    if task not in (None, "transcribe", "translate"):
        raise ValueError("task")
    defaults = {"task": "translate"} if task == "translate" else {}
    if language is not None:
        try:
            defaults["language"] = language_code(str(language).strip("<|>"))
        except ValueError:
            raise ValueError("language") from None
    return defaults
