"""The client counts the signatures of a receipt for an EVM as the contract does. `tests/world/ledger/test_evm.py` runs
the contract itself."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.secp256k1 import EvmKey
from quorate.errors import BadSignature
from quorate.model.contracts.evm import EvmSignature
from quorate.model.units import JobId
from quorate.model.validators import SeatKeys
from quorate.receipt.evm import build_evm_receipt, evm_digest

JOB = JobId(b"j" * 32)


@pytest.mark.parametrize("fault", ["too few", "a repeated signer", "a forged signature", "an outsider"])
def test_three_different_validators_of_four_must_sign(fault: str) -> None:
    world = World(providers=4)
    seats = tuple(made(SeatKeys, evm=EvmKey(who).public) for who in world.providers)
    genesis = replace(world.genesis, ledger=tuple(who.bundle for who in world.providers), validators=seats)
    history = ValidatorHistory(genesis)
    digest = evm_digest(history.network, JOB, None)
    first, second, third, outsider = (
        EvmSignature(who.node_id, EvmKey(who).sign(digest)) for who in (*world.providers[:3], world.stranger)
    )
    further = {
        "too few": [],
        "a repeated signer": [second],
        "a forged signature": [replace(third, signature=second.signature)],
        "an outsider": [outsider],
    }[fault]
    with pytest.raises(BadSignature, match="too few validators have validly signed"):
        build_evm_receipt(history, JOB, None, b"", [first, second, *further])
    assert build_evm_receipt(history, JOB, None, b"", [first, second, third]).job == JOB
