"""Defines a model family (an architecture), with helpers that check a model's configuration before its weights load."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Protocol

from quorate.errors import InvalidField
from quorate.execute.functions.catalogue import PublishedFile

WEIGHTS = "model.safetensors"
V2 = "v2"
"""The variant for models that a family's original class in `quorate_models` cannot run. That class cannot change:
buyers and providers match by a digest of its code, so earlier releases would no longer match newer ones."""
OTHER_MODEL = "choose another model; docs/guides/models/adding.md lists what is supported"
WITHOUT_EFFECT = (
    "_name_or_path",
    "_attn_implementation_autoset",
    "architectures",
    "dtype",
    "gradient_checkpointing",
    "initializer_range",
    "model_type",
    "output_attentions",
    "output_hidden_states",
    "torch_dtype",
    "transformers_version",
    "transformers.js_config",
    "use_cache",
)
"""Configuration keys that do not affect a trained model's results. The same holds for keys that contain `dropout`."""


def unsupported(cause: str, fix: str = OTHER_MODEL) -> InvalidField:
    """Return the error for a model that cannot be run as its publisher intended."""
    return InvalidField(cause, field="model", fix=fix)


class Config:
    """A JSON object of a model. It remembers which keys were checked, so that `refuse_others` can name the rest."""

    def __init__(self, path: str, values: Any) -> None:
        if not isinstance(values, dict):
            raise unsupported(f"{path} is not a JSON object")
        self.path = path
        self.values: Mapping[str, Any] = values
        self._checked = set(WITHOUT_EFFECT)

    def get(self, key: str, default: Any = None) -> Any:
        """Return a value and mark its key as checked. The caller must validate the value."""
        self._checked.add(key)
        return self.values.get(key, default)

    def section(self, key: str) -> Config:
        """Return a nested object, which is empty if the key is absent or null."""
        return Config(f"{key} of {self.path}", self.get(key) or {})

    def integer(self, key: str, least: int, high: int, default: int | None = None) -> int:
        """Return a bounded integer. Without a default, the key is required."""
        value = self.get(key, default)
        if type(value) is not int or not least <= value <= high:
            raise self.refused(key, f"an integer from {least:,} to {high:,}")
        return value

    def number(self, key: str, least: float, most: float, default: float | None = None) -> float:
        """Return a bounded number. Without a default, the key is required."""
        value = self.get(key, default)
        if type(value) not in (int, float) or not least <= value <= most:
            raise self.refused(key, f"a number from {least:g} to {most:g}")
        return float(value)

    def choice(self, key: str, *allowed: Any) -> Any:
        """Return the key's value, which must be allowed. The first allowed value must be the library's default."""
        value = self.get(key, allowed[0])
        if value not in allowed:
            raise self.refused(key, " or ".join(map(repr, allowed)))
        return value

    def refuse_others(self, *without_effect: str) -> None:
        """Refuse any key that was not checked, because it may change the result."""
        others = sorted(key for key in self.values.keys() - self._checked - set(without_effect) if "dropout" not in key)
        if others:
            raise unsupported(f"{self.path} has the unsupported key {others[0]!a:.60}, which may change the result")

    def refused(self, key: str, supported: str, fix: str = OTHER_MODEL) -> InvalidField:
        """Return the error for a key whose value is unsupported."""
        found = f"sets {key} to {self.values[key]!a:.60}" if key in self.values else f"does not set {key}"
        return unsupported(f"{self.path} {found}, but only {supported} is supported", fix)


class ModelFiles(Protocol):
    """The files of one revision, or of a directory."""

    def has(self, path: str) -> bool:
        """Return whether the file exists."""

    def text(self, path: str) -> str:
        """Return the content of a UTF-8 file of bounded size. A missing or malformed file is refused."""

    def json(self, path: str) -> Any:
        """Return the content of a JSON file of bounded size. A missing or malformed file is refused."""

    def config(self, path: str) -> Config:
        """Return a JSON file that holds an object."""


class Description(NamedTuple):
    """The result of checking a model's files."""

    files: tuple[str | PublishedFile, ...]
    """What the model's conversion reads besides config.json and WEIGHTS. A PublishedFile is from another repository."""
    parameters: int
    """The approximate number of weights, computed from the configuration."""
    variant: str = ""
    """At most 7 lower-case letters and digits that encode any other facts that a buyer needs to prepare a job."""


class Needs(NamedTuple):
    """A model's resource needs. The fields have the same meaning as in `CatalogueModel`."""

    converted_bytes: int
    loaded_bytes: int
    call_memory_bytes: int
    cpu_ms_per_unit: float
    settings: Mapping[str, int | float | str] = {}


class Family(NamedTuple):
    """An architecture that `quorate_models` can run."""

    word: str
    """The prefix of its models' names: at most 7 lower-case letters and digits."""
    like: str
    """The model of the catalogue whose task, class and wheels it shares."""
    recognises: Callable[[Config], bool]
    """Returns whether a config.json belongs to this family."""
    describe: Callable[[Config, ModelFiles], Description]
    """Checks config.json and the other files. It refuses a model that would give other results than in its library."""
    needs: Callable[[int, str], Needs]
    """Estimates resources from the parameter count in millions (rounded up) and the variant, which a buyer can read
    from the model's name. It raises ValueError for a variant that `describe` never returns."""
    targets: Mapping[str, str] = {}
    """The class for each variant that does not use the class of `like`."""
    reads_shards: bool = False
    """Whether its class also converts weights that are split into several files."""
