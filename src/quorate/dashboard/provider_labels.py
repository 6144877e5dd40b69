"""The labels of a provider: what it runs, and its reputation."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.execute.runtimes.published import published
from quorate.model.network import SCORE_AT_START
from quorate.model.program import BYTECODE, CONTAINER, FUNCTION, NATIVE, PINNED_CONTAINER, RUNTIME

KINDS = {
    "wasm": "WebAssembly",
    "tier": "WebAssembly",
    "model": "models",
    "plan": "scripts on shares",
    BYTECODE: "contracts",
    NATIVE: "native scripts",
    RUNTIME: "a runtime of another release",
    CONTAINER: "containers",
    PINNED_CONTAINER: "containers",
}


def runs(capabilities: Iterable[str]) -> list[str]:
    """Return the sorted display names of an offer's capabilities, without duplicates."""
    runtimes = {edition.capability: edition.name for one in published() for edition in one.variants}
    return sorted({runtimes.get(word) or _kind_name(word) for word in capabilities}, key=str.casefold)


def _kind_name(capability: str) -> str:
    kind, _, which = capability.partition(":")
    return which if kind == FUNCTION else KINDS.get(kind, kind)


def standing(score: int) -> str:
    """Return a word for a reputation score. The score grows slowly with work, so it is not a success rate."""
    if score == SCORE_AT_START:
        return "new"
    return "good" if score > SCORE_AT_START else "has lost points"
