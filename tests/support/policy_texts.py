"""Policies, orders and the authorities who sign them."""

from __future__ import annotations

import json
from functools import cache
from random import Random

from quorate.crypto.signing import Identity
from quorate.model.signing.identity import Suite
from quorate.model.users.grant import did_of
from quorate.texts.signed import ORDER_TYPE, POLICY_TYPE, SignedText, sign
from quorate.texts.strict_parsers import time_text

ANYTHING = '[[rule]]\nname = "anything"\nallow = "true"\n'
STAYS = 'job.data_class == "restricted" && offer.proven.region != "TG"'


@cache
def authority(name: str) -> Identity:
    return Identity.generate(Suite.ED25519, Random(name).randbytes)


def rule(name: str, **keys: str) -> str:
    return "[[rule]]\n" + "".join(f"{key} = {json.dumps(text)}\n" for key, text in {"name": name, **keys}.items())


def policy_text(*rules: str, version: int = 1, head: str = "", of: str = "", name: str = "togo") -> bytes:
    """`of` has one letter for each authority. Two of them are needed."""
    dids = [did_of(authority(letter).node_id) for letter in of]
    head += f"\nauthorities = {json.dumps(dids)}\nneeded = 2" if of else ""
    return f'policy = "{name}"\nversion = {version}\n{head}\n{"".join(rules)}'.encode()


def signed_policy(text: bytes, by: str = "") -> SignedText:
    return sign(POLICY_TYPE, text, *map(authority, by))


def signed_order(until_ms: int, by: str, raises: str = "TG = 3", version: int = 1) -> SignedText:
    head = f'order = "flood"\nversion = {version}\npolicy = "togo"\nuntil = {time_text(until_ms)}'
    return sign(ORDER_TYPE, f"{head}\n[raises]\n{raises}\n".encode(), *map(authority, by))
