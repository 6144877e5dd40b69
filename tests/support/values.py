"""Values for tests: the test names the fields that matter to it, the others hold the least that their types allow.

`made(Offer, provider=key, slots=2)` needs no change when `Offer` gets another field. Tests construct the values with
many fields through it and nowhere else.
"""

from __future__ import annotations

from functools import cache
from typing import Any, TypeVar

import msgspec
from tests.support.value_types import least_sample

from quorate.crypto.signing import node_id
from quorate.model.demands import Demands, Proof
from quorate.model.job import JobCore
from quorate.model.network import CHANNEL_WINDOW_MS, TERM_MS, Genesis, GenesisAccount
from quorate.model.offer import Offer
from quorate.model.program import Program
from quorate.model.protocols import NEWEST
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import MicroCredits

V = TypeVar("V", bound=msgspec.Struct)
USUAL: dict[type[msgspec.Struct], dict[str, Any]] = {
    Genesis: {"channel_window_ms": CHANNEL_WINDOW_MS, "term_ms_max": TERM_MS},
    JobCore: {"dispute_disclosure": "none"},
    Offer: {"protocol": NEWEST},
    Program: {"wasm_tier": "none"},
}
"""Words that are taken for granted, where the least sample has another."""


def made(kind: type[V], /, **fields: Any) -> V:
    """A value or part of type `kind` with these fields: empty lists and texts, zeros and None in all others."""
    return msgspec.structs.replace(_least(kind), **fields)


@cache
def _least(kind: type[V]) -> V:
    return msgspec.structs.replace(least_sample(kind), **USUAL.get(kind, {}))


def founding_account(bundle: KeyBundle, role: str, operator: str, balance: int, stake: int) -> GenesisAccount:
    """An account for a genesis. Its id gives it a name, and its operator is a neighbourhood of its own."""
    name = node_id(bundle).hex()[:8]
    return GenesisAccount(bundle, role, name, operator, operator, MicroCredits(balance), MicroCredits(stake))


def quorum(replicas: int, threshold: int = 0) -> Proof:
    return Proof(method="quorum", replicas=replicas, threshold=threshold, one_in=1)


def rerun(one_in: int) -> Proof:
    return Proof(method="rerun", replicas=1, threshold=0, one_in=one_in)


TRUST = Proof(method="trust", replicas=1, threshold=0, one_in=1)
NO_DEMANDS = made(Demands)
