"""Writes the genesis and configuration of CometBFT (the engine) at each start, from those of the node."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from quorate.adapters.consensus.cometbft.files import EngineFiles, key_json, key_kind
from quorate.files.private import make_private_folder, replace_file
from quorate.model.nodes.consensus_port_types import Voter
from quorate.model.units import CLOCK_SKEW_MS_MAX, DAY_MS, MIB

IDLE_S = 5  # the interval between empty blocks
EVIDENCE_MS = DAY_MS // 2
"""How long evidence of misbehaviour stays valid. Stake that is being withdrawn can be slashed for longer than this."""


class EngineSettings(NamedTuple):
    """The node's settings for the engine. It binds to `listen`, and other engines dial `address`. `program` is
    optional, and `founders` (the initial validators) may be empty for an engine that starts from a snapshot."""

    folder: Path
    network: bytes
    created_ms: int  # the network's genesis time
    founders: tuple[Voter, ...]
    listen: str
    address: str
    program: str = ""


class TrustedBlock(NamedTuple):
    """The trusted block from which the engine verifies the signatures of a snapshot."""

    height: int
    hash: str


def write_settings(settings: EngineSettings, files: EngineFiles, trusted: TrustedBlock | None, *, votes: bool) -> None:
    """Write the engine's files. Unless it `votes`, it does not get the voting key, and generates a throwaway key."""
    values = _USUAL | {
        "proxy_app": f"unix://{files.abci}",
        "rpc.laddr": f"unix://{files.rpc}",
        "p2p.laddr": f"tcp://{settings.listen}",
        "priv_validator_key_file": str(files.key) if votes else "data/listener.key",
        "priv_validator_state_file": str(files.signed) if votes else "data/listener.signed",
    }
    if trusted is not None:
        values |= {
            "statesync.enable": True,
            "statesync.rpc_servers": [f"unix://../{files.relay.name}"] * 2,  # two entries are required
            "statesync.trust_height": trusted.height,
            "statesync.trust_hash": trusted.hash,
            "statesync.discovery_time": "5s",  # the minimum allowed
            "statesync.temp_dir": str(files.home / "data"),
        }
    toml = "".join(f"{name} = {json.dumps(value, ensure_ascii=False)}\n" for name, value in values.items())
    make_private_folder(files.home / "config")
    replace_file(files.home / "config/config.toml", toml.encode())
    replace_file(files.home / "config/genesis.json", json.dumps(_genesis(settings, files)).encode())
    replace_file(files.home / "config/node_key.json", files.peer_key_file())


_USUAL: dict[str, object] = {
    "moniker": "quorate",
    "log_level": "p2p:info,statesync:info,*:error",
    "filter_peers": True,
    "rpc.unsafe": True,  # for dial_peers; only the owner of the node reaches the socket
    "rpc.max_body_bytes": 9 * MIB,  # the largest entry, in hex
    "p2p.pex": False,
    "p2p.addr_book_strict": False,
    "p2p.allow_duplicate_ip": True,
    "p2p.max_num_inbound_peers": 200,
    "p2p.flush_throttle_timeout": "2ms",
    "p2p.max_packet_msg_payload_size": 32_768,
    "p2p.send_rate": 64 * MIB,
    "p2p.recv_rate": 64 * MIB,
    "mempool.recheck": False,
    "mempool.max_tx_bytes": 4 * MIB,
    "mempool.max_txs_bytes": 128 * MIB,
    "consensus.block_time_tolerance": f"{CLOCK_SKEW_MS_MAX}ms",  # how far a block may be ahead of this clock
    "consensus.timeout_propose": "1s",  # the delay each time that a dead validator should propose
    "consensus.timeout_prevote": "200ms",
    "consensus.timeout_precommit": "200ms",
    "consensus.timeout_commit": "50ms",
    "consensus.skip_timeout_commit": True,
    "consensus.create_empty_blocks_interval": f"{IDLE_S}s",
    "consensus.peer_gossip_sleep_duration": "20ms",
    "storage.discard_abci_responses": True,
    "tx_index.indexer": "null",
}


def _genesis(settings: EngineSettings, files: EngineFiles) -> dict[str, object]:
    key = settings.founders[0].key if settings.founders else files.public_key()
    evidence = {"max_age_num_blocks": "1000", "max_age_duration": str(EVIDENCE_MS * 10**6), "max_bytes": str(MIB)}
    return {
        "genesis_time": datetime.fromtimestamp(settings.created_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "chain_id": f"quorate-{settings.network.hex()[:40]}",
        "consensus_params": {
            "block": {"max_bytes": str(8 * MIB), "max_gas": "-1"},
            "evidence": evidence,
            "validator": {"pub_key_types": [key_kind(key)]},
            "abci": {"vote_extensions_enable_height": "1"},
        },
        "validators": [{"pub_key": key_json(voter.key), "power": str(voter.power)} for voter in settings.founders],
    }
