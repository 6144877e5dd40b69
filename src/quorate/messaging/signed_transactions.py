"""Signs the transactions of an account that has no node of its own. Any node can relay them to the ledger."""

from __future__ import annotations

from quorate.crypto.batch import draw_salts, sign_bodies
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity, RandomBytes
from quorate.model.payments.money import MoneyOrder
from quorate.model.serialization.codec import Value, encode, type_tag
from quorate.model.transaction import Register
from quorate.model.units import Digest


def signed_order(keys: Identity, network: Digest, value: Value, draw: RandomBytes) -> MoneyOrder:
    body = (type_tag(value), value_digest(value), encode(value))
    (signed,), stamp = sign_bodies(keys, network, [body], draw_salts(draw, 1))
    return MoneyOrder(transaction=signed, stamp=stamp, bundle=keys.bundle)


def own_registration(keys: Identity, network: Digest, draw: RandomBytes) -> MoneyOrder:
    return signed_order(keys, network, nameless_account(keys, network), draw)


def nameless_account(keys: Identity, network: Digest) -> Register:
    """Return the transaction that opens an unnamed account, which can pay for jobs but is not a network member."""
    return Register(network, keys.bundle, role="requester", name="", operator="", neighbourhood="", user=None)
