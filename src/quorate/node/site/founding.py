"""Creates the keys, certificates and genesis of a new network."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import NamedTuple

from quorate.adapters.keys import write_secret
from quorate.crypto.credentials import Authority, Lifetime, TlsKey
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey
from quorate.model.codec import encode
from quorate.model.identity import DEFAULT_SUITE
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.network import LIMITS_MAX, PROTOCOL_VERSION, TERM_MS, Caps, Genesis, GenesisAccount, Joining, Windows
from quorate.model.units import DAY_MS, MIB, MicroCredits, Millis

VALID_MS = 10 * 365 * DAY_MS
CREDITS_MICRO = 10**12
TREASURY_MICRO = 10**15
EPOCH_MS = 60_000
"""Epochs are short, so that a user can see things expire."""
STAKE_MICRO = 10**9
BOND_MICRO = 1_000
KIBIBYTE_MICRO = 1_000
WINDOWS = Windows(commit_ms=Millis(10_000), reveal_ms=Millis(60_000), cancel_ms=Millis(10_000))
"""`reveal_ms` is longer than a restart of the network, because a committed member that is away for this whole window
loses its bond. After a cancellation, the requester waits for `cancel_ms`. The other windows matter only if its node is
dead."""


class Founding(NamedTuple):
    """The settings of a new network. An existing network keeps its own. Each user has an account."""

    windows: Windows = WINDOWS
    epoch_ms: int = EPOCH_MS
    users: int = 1
    threshold: tuple[int, int] = (7, 10)
    reputation_gate: int = 200
    draw_blocks: int = 0


FOUNDING = Founding()


def create(home: Path, names: list[str], founding: Founding = FOUNDING) -> Genesis:
    """Creates the keys, certificates and genesis of a new network. Each user gets the same credits, and a folder with a
    key: `client`, `client-2` and so on."""
    home.mkdir(parents=True, exist_ok=True, mode=0o700)
    now = Millis(time.time_ns() // 1_000_000)
    lifetime = Lifetime(now, Millis(VALID_MS))
    authority = Authority.create(f"quorate {home.name}", lifetime, os.urandom)
    write_secret(home / "authority.key", authority.key_pem)
    (home / "authority.pem").write_bytes(authority.certificate_pem)
    clients = ["client", *(f"client-{number}" for number in range(2, founding.users + 1))]
    identities = {name: Identity.generate(DEFAULT_SUITE, os.urandom, now) for name in (*clients, *names)}
    for name, identity in identities.items():
        write_secret(home / name / "identity.key", identity.to_bytes())
        if name not in clients:
            key = TlsKey.generate(os.urandom)
            write_secret(home / name / "tls.key", key.to_pem())
            certificate = authority.issue(identity.node_id, key.public_pem, lifetime, os.urandom)
            (home / name / "tls.pem").write_bytes(certificate)
        if name.startswith("provider"):
            write_secret(home / name / "seal.key", SealKey.generate(os.urandom).to_bytes())
    write_secret(home / "artefact.key", os.urandom(32))
    genesis = _genesis(home.name, identities, now, founding)
    (home / "network.cbor").write_bytes(encode(genesis))
    return genesis


def _genesis(name: str, identities: dict[str, Identity], now: Millis, founding: Founding) -> Genesis:
    accounts = []
    for role, identity in identities.items():
        if role == "sequencer":
            continue
        provider = role.startswith("provider")
        accounts.append(
            GenesisAccount(
                bundle=identity.bundle,
                role="provider" if provider else "node" if role == "node" else "requester",
                name=role,
                operator=role if provider else "",
                neighbourhood=role if provider else "",
                balance_micro=MicroCredits(
                    CREDITS_MICRO if role.startswith("client") else TREASURY_MICRO * (role == "node")
                ),
                stake_micro=MicroCredits(STAKE_MICRO if provider else 0),
            )
        )
    return Genesis(
        version=PROTOCOL_VERSION,
        epoch_ms=founding.epoch_ms,
        name=name[:64] or "quorate",
        ledger=(identities["sequencer"].bundle,),
        suites=(str(DEFAULT_SUITE),),
        caps=Caps(
            limits=LIMITS_MAX,
            input_bytes=INPUT_BYTES_MAX,
            program_bytes=128 * MIB,
            replicas=15,
        ),
        windows=founding.windows,
        bond_micro=MicroCredits(BOND_MICRO),
        kibibyte_micro=MicroCredits(KIBIBYTE_MICRO),
        threshold=founding.threshold,
        reputation_gate=founding.reputation_gate,
        draw_blocks=founding.draw_blocks,
        accounts=tuple(accounts),
        joining=Joining(
            authority=identities["node"].node_id,
            treasury=identities["node"].node_id,
            stake_micro=MicroCredits(STAKE_MICRO),
            credits_micro=MicroCredits(CREDITS_MICRO),
            puzzle_bits=0,
        ),
        hubs=False,
        term_ms_max=TERM_MS,
        created_ms=now,
        seed=os.urandom(32),
    )
