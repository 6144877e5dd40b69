"""The genesis of a world and the standing offers of its providers."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from random import Random
from typing import NamedTuple

from tests.support.values import made
from tests.world.simulation.clock import START_MS
from tests.world.simulation.guests import ENGINE, LAYERS, SLOTS

from quorate.crypto.digests import digest
from quorate.crypto.secp256k1 import EvmKey
from quorate.crypto.signing import Identity
from quorate.crypto.threshold_coin import public_key
from quorate.model.job import JobLimits
from quorate.model.network import CHANNEL_WINDOW_MS, Caps, Genesis, GenesisAccount, Joining, Windows
from quorate.model.offer import Offer, TierPrice, prices_of
from quorate.model.protocols import NEWEST
from quorate.model.signing.identity import Suite
from quorate.model.units import DAY_MS, MIB, Digest, Fuel, MicroCredits, Millis, NodeId
from quorate.model.validators import SeatKeys
from quorate.node.roles.provider.selftest import OFFER_VALID_MS

BOND_MICRO = 1_000
KIBIBYTE_MICRO = 1_000
STAKE_MICRO = 1_000_000
BALANCE_MICRO = 10**12
EPOCH_MS = 3_600_000
FOUNDER = "node0"
"""The authority and the treasury."""
TREASURY_MICRO = 10**14
WINDOW_MS = 60_000
"""Of each ledger window: longer than any kill, partition and slow save together, as an operator would choose it."""
LIMITS = JobLimits(memory_bytes=256 * MIB, fuel=Fuel(10**13), run_ms=Millis(DAY_MS), output_bytes=4 * MIB)


def genesis_of(
    identities: Mapping[str, Identity], operators: Mapping[str, str], draw_blocks: int, protocol: int = NEWEST
) -> Genesis:
    """Roles by name: `sequencer`, `node0`, `p00`, `customer0`; `operators` of those that offer to run jobs."""
    founder = identities[FOUNDER].node_id
    validators = {name: name for name in identities if name.startswith("v")}
    operators = {**operators, **validators}
    return made(
        Genesis,
        version=protocol,
        channel_window_ms=CHANNEL_WINDOW_MS,
        epoch_ms=EPOCH_MS,
        name="world",
        ledger=tuple(identities[name].bundle for name in validators or ["sequencer"]),
        validators=tuple(map(seat_keys, validators)),
        sequencer_evm=None if validators else EvmKey(identities["sequencer"]).public,
        suites=("ed25519",),
        caps=Caps(limits=LIMITS, input_bytes=4 * MIB, program_bytes=MIB, replicas=15),
        windows=Windows(commit_ms=Millis(WINDOW_MS), reveal_ms=Millis(WINDOW_MS), cancel_ms=Millis(WINDOW_MS)),
        bond_micro=MicroCredits(BOND_MICRO),
        kibibyte_micro=MicroCredits(KIBIBYTE_MICRO),
        threshold=(7, 10),
        reputation_gate=0,
        draw_blocks=1 if validators else draw_blocks,
        accounts=tuple(
            _account(name, identity, operators.get(name))
            for name, identity in identities.items()
            if name != "sequencer"
        ),
        joining=Joining(
            founder, founder, MicroCredits(STAKE_MICRO), MicroCredits(BALANCE_MICRO), MicroCredits(0), puzzle_bits=0
        ),
        created_ms=Millis(START_MS - 1_000),
        seed=digest("world"),
    )


def draw_seed(name: str) -> bytes:
    return digest("draw seed", name.encode())


@cache
def identity_of(name: str) -> Identity:
    return Identity.generate(Suite.ED25519, Random(name).randbytes)


@cache
def seat_keys(name: str) -> SeatKeys:
    return SeatKeys(digest("vote key", name.encode()), public_key(draw_seed(name)), EvmKey(identity_of(name)).public)


def _account(name: str, identity: Identity, operator: str | None) -> GenesisAccount:
    role = {"n": "node", "p": "provider", "c": "requester", "v": "validator"}[name[0]]
    stake = STAKE_MICRO if operator is not None else 0
    balance = BALANCE_MICRO if role == "requester" else TREASURY_MICRO * (name == FOUNDER)
    return GenesisAccount(
        bundle=identity.bundle,
        role=role,
        name=name,
        operator=operator or "",
        neighbourhood=operator or "",
        balance_micro=MicroCredits(balance),
        stake_micro=MicroCredits(stake),
    )


class Promise(NamedTuple):
    """What a provider offers, whenever it starts."""

    network: Digest
    provider: NodeId
    number: int

    def dated(self, now_ms: Millis, seal_key: bytes) -> Offer:
        return made(
            Offer,
            network=self.network,
            provider=self.provider,
            prices=prices_of(
                base=100 + self.number,
                mega_fuel=3,
                attempt=10 + self.number % 3,
            ),
            tiers=(TierPrice("shares", 1500), TierPrice("enclave", 1000), TierPrice("padded", 1000)),
            seal_key=seal_key,
            engine=ENGINE,
            capabilities=("bytecode:contract", "wasm:pure", "wasm:command", "tier:light", "tier:full"),
            isolation=LAYERS,
            simulated=(),
            device_class="Backbone",
            region="here",
            memory_bytes_max=256 * MIB,
            fuel_max=LIMITS.fuel,
            cpu_cores=2,
            storage_bytes=1 << 30,
            bandwidth_bytes_per_s=0,
            gpu_units=0,
            slots=SLOTS,
            issued_ms=now_ms,
            expires_ms=Millis(now_ms + OFFER_VALID_MS),
        )
