"""What tests do to a real CometBFT: ask it, and misuse its key."""

from __future__ import annotations

import asyncio
import json
import struct
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support.networks.network import until

from quorate.adapters.consensus.cometbft.files import EngineFiles, key_address
from quorate.adapters.consensus.cometbft.process import find_engine
from quorate.adapters.consensus.cometbft.rpc import result_of
from quorate.errors import MissingEngine, WorldError


def require_engine() -> Path:
    try:
        return find_engine()
    except MissingEngine as missing:
        pytest.skip(str(missing))


def engine_says(files: EngineFiles, method: str, **params: object) -> Any:
    """Asks until the engine answers."""

    def answer() -> Any:
        try:
            return asyncio.run(result_of(files.rpc, method, params))
        except WorldError as fault:
            print(fault)
            return None

    return until(answer, 240, 0.5)


def height_at(files: EngineFiles) -> int:
    return int(engine_says(files, "status")["sync_info"]["latest_block_height"])


def vote_twice(offender: EngineFiles, witness: EngineFiles) -> None:
    """Signs votes for two blocks of one round with the offender's key, and shows them to the witness. The engines check
    them like any evidence. A second engine with this key would do the same, but only by chance."""
    key = Ed25519PrivateKey.from_private_bytes(
        b64decode(json.loads(offender.key.read_text())["priv_key"]["value"])[:32]
    )
    height, address = height_at(witness) - 1, key_address(offender.public_key()).upper()
    header = engine_says(witness, "header", height=str(height))["header"]
    voters = engine_says(witness, "validators", height=str(height))["validators"]
    index = [voter["address"] for voter in voters].index(address)

    def prevote(block: bytes) -> dict[str, object]:
        block_id = _field(1, block) + _field(2, b"\x08\x01" + _field(2, block))
        signed = b"\x08\x01\x11" + struct.pack("<q", height) + _field(4, block_id) + _field(5, b"\x08\x01")
        signed += _field(6, header["chain_id"].encode())
        return {
            "type": 1,
            "height": str(height),
            "round": 0,
            "block_id": {"hash": block.hex(), "parts": {"total": 1, "hash": block.hex()}},
            "timestamp": "1970-01-01T00:00:01Z",
            "validator_address": address,
            "validator_index": index,
            "signature": key.sign(bytes([len(signed) | 0x80, len(signed) >> 7]) + signed),
        }

    evidence = {
        "vote_a": prevote(b"a" * 32),
        "vote_b": prevote(b"b" * 32),
        "TotalVotingPower": str(sum(int(voter["voting_power"]) for voter in voters)),
        "ValidatorPower": voters[index]["voting_power"],
        "Timestamp": header["time"],
    }
    engine_says(witness, "broadcast_evidence", evidence={"type": "tendermint/DuplicateVoteEvidence", "value": evidence})


def _field(number: int, data: bytes) -> bytes:
    return bytes([number << 3 | 2, len(data)]) + data
