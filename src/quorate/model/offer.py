"""Offer: a signed promise of a provider, with its abilities and its prices. The provider measures its abilities in a
self-test when it starts (protocol message 1)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Annotated, Final, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.buying import Hold
from quorate.model.contracts.stark import CLASSES
from quorate.model.program import FUNCTION, Program
from quorate.model.protocols import OLDEST, Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import (
    Bytes32,
    Count,
    FuelAmount,
    Hash,
    KeyBytes,
    Measurement,
    Micro,
    MicroCredits,
    Ms,
    Node,
    Small,
    Word,
)

DeviceClass = Literal["Minimal", "Community", "Gateway", "Backbone", "Inference"]
DEVICE_CLASSES = ("Minimal", "Community", "Gateway", "Backbone", "Inference")
TIER_CLASSES = {"light": "Community", "full": "Gateway"}
"""The lowest device class that may offer each tier of WebAssembly."""
SIM_ENCLAVE: Final = "sim-enclave"
"""The family of the simulated enclave. It is also its capability, and the word with which a job allows it."""
ON_RAY = "runs-on:ray"
"""Among the capabilities of a provider whose guests run on a Ray cluster."""
RAY_WEAKENS = (
    "Programs, inputs and results cross the cluster unsealed. Whoever can use the cluster can read and change them, "
    "and can take the provider's keys, because Ray unpickles what it gets."
)
GPU_JAIL = ("weaker_gpu_jail",)
"""What a function on a GPU has instead of the usual jail layers."""
Words = Annotated[tuple[Word, ...], msgspec.Meta(max_length=32)]
FUNCTIONS_MAX = 16
CAPABILITIES_MAX = 48
"""Each function of an offer counts as one. Released nodes refuse an offer with more."""
CREDENTIALS_MAX = 4
PRICED_ROWS = CLASSES[1:]
"""The classes of table that have a price. A smaller table costs as much as the first."""


@cache
def tiers_of(device_class: str) -> tuple[str, ...]:
    """The tiers of WebAssembly that a device of this class may offer."""
    rank = DEVICE_CLASSES.index(device_class)
    return tuple(tier for tier, least in TIER_CLASSES.items() if rank >= DEVICE_CLASSES.index(least))


def enclave_classes(family: str) -> tuple[str, ...]:
    """The device classes that may offer an enclave. A real one needs a server. The simulation needs no special
    hardware, but no microcontroller or small board may offer it either."""
    return DEVICE_CLASSES[DEVICE_CLASSES.index("Gateway" if family == SIM_ENCLAVE else "Inference") :]


class Prices(Part, frozen=True):
    """Prices in micro-credits: for a run, for each 10^6 of fuel begun, and for a valid opening in a round without a
    quorum (protocol R6). A call of a function also costs its minutes, and the mebibytes of its input and result. What
    does not apply is 0. `prove_micro` is the price of a proof for each class of table: 2^10, 2^12, 2^14, 2^16 and 2^18
    rows. It is empty unless the provider has proved and verified in its self-test."""

    base_micro: Micro
    per_mega_fuel_micro: Micro
    attempt_micro: Micro
    per_minute_micro: Micro
    per_mebibyte_micro: Micro
    prove_micro: Annotated[tuple[Micro, ...], msgspec.Meta(max_length=len(PRICED_ROWS))]

    def __post_init__(self) -> None:
        """`prove_micro` is empty, or has five amounts that never fall."""
        amounts = self.prove_micro
        if len(amounts) not in (0, len(PRICED_ROWS)) or tuple(sorted(amounts)) != amounts:
            raise InvalidField(
                f"in the provider's offer, the prices of proofs {str(list(amounts))[:80]} are incomplete or not in "
                "ascending order",
                field="prove_micro",
                limit=f"none, or {len(PRICED_ROWS)} that never fall, one for each size of proof",
            )

    def scaled(self, change: Callable[[int], int]) -> Prices:
        """The prices with `change` applied to each amount."""
        *plain, proofs = msgspec.structs.astuple(self)
        base, mega_fuel, attempt, minute, mebibyte = map(change, plain)
        return prices_of(base, mega_fuel, attempt, minute, mebibyte).proving(map(change, proofs))

    def proving(self, amounts: Iterable[int]) -> Prices:
        return msgspec.structs.replace(self, prove_micro=tuple(map(MicroCredits, amounts)))


def prices_of(base: int = 0, mega_fuel: int = 0, attempt: int = 0, minute: int = 0, mebibyte: int = 0) -> Prices:
    micro = MicroCredits
    return Prices(micro(base), micro(mega_fuel), micro(attempt), micro(minute), micro(mebibyte), ())


class FunctionOffer(Part, frozen=True):
    """A function that the provider has installed, with its own prices. `id` is the BLAKE3 of its name, and `build` the
    digest of its installed files. It is `exact` if one build gives the same bytes on every machine.
    `gpu` is the UUID of its GPU, if it has one. It then runs in `weaker_gpu_jail`, not in the offer's `isolation`."""

    name: Word
    id: Hash
    build: Hash
    exact: bool
    prices: Prices
    gpu: Annotated[Word, Since(10)] = ""

    @property
    def capability(self) -> str:
        return f"{FUNCTION}:{self.name}"


def build_engine(build: bytes) -> str:
    """How an agreement names the build of a function."""
    return f"build {build.hex()[:48]}"


class TierPrice(Part, frozen=True):
    """A word of `privacy` that the provider serves. Such a job costs `per_mille` thousandths of its prices."""

    name: Word
    per_mille: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]


class EnclaveOffer(Part, frozen=True):
    """The enclave of a provider: the family of its evidence, the digest of the root that signs it, and the measurement
    of its code."""

    family: Word
    root: Hash
    measurement: Measurement


class HostingOffer(Part, frozen=True):
    """A provider that keeps services. It signs their slots with the Ed25519 `key`. Its prices are for a minute with a
    message, for 10^9 of fuel, and for keeping a mebibyte for a day."""

    key: Bytes32
    minute_micro: Micro
    giga_fuel_micro: Micro
    mebibyte_day_micro: Micro


class Offer(Value, frozen=True, tag="offer"):
    """`capabilities` has the profiles and tiers that passed the self-test, such as `wasm:command` and `tier:full`.
    `isolation` has the active jail layers. `simulated` names parts that every job would rely on, and is empty on
    real machines. Only jobs that ask for it use the `enclave`. One guest may have
    `memory_bytes_max`. Cores, storage, the speed of one guest (`fuel_per_s`) and the bandwidth were measured at the
    start, and the operator may have lowered them. The bandwidth is that of the machine, not of its line to a peer. With
    a `device_profile`, the machine holds itself to the memory and speed of a small board; it is not that board.
    Only `functions` can have a GPU, so `gpu_units` is 0. The offer does not name the operator, because the
    ledger does. The provider promises to post an offer in `uptime_per_mille` of all hours; 0 promises nothing.
    `answers` is the digest of an `Ask`, and empty in a standing offer. An offer that answers one serves only that ask,
    and at most `slots` of its jobs. Each of the `functions` is also a capability, such as `function:search`.
    `region` is the provider's own word. `credentials` are the digests of blobs with presentations that prove claims.
    `build` is the provider's own word too: the SHA-256 of the list of its installed files, or empty without a list.
    `protocol` is the newest one that the provider speaks."""

    network: Hash
    provider: Node
    prices: Prices
    tiers: Annotated[tuple[TierPrice, ...], msgspec.Meta(max_length=8)]
    functions: Annotated[tuple[FunctionOffer, ...], msgspec.Meta(max_length=FUNCTIONS_MAX)]
    seal_key: KeyBytes
    engine: Word
    build: Annotated[bytes, msgspec.Meta(max_length=32)]
    capabilities: Annotated[tuple[Word, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)]
    isolation: Words
    simulated: Words
    enclave: EnclaveOffer | None
    hosting: HostingOffer | None
    device_class: DeviceClass
    region: Word
    credentials: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=CREDENTIALS_MAX)]
    memory_bytes_max: Count
    fuel_max: FuelAmount
    cpu_cores: Count
    storage_bytes: Count
    bandwidth_bytes_per_s: Count
    fuel_per_s: Count
    device_profile: Word
    gpu_units: Count
    slots: Count
    uptime_per_mille: Annotated[int, msgspec.Meta(ge=0, le=1000)]
    answers: Annotated[bytes, msgspec.Meta(max_length=32)]
    hold: Hold
    issued_ms: Ms
    expires_ms: Ms
    protocol: Annotated[Small, Since(10)] = OLDEST

    def function_for(self, program: Program) -> FunctionOffer | None:
        """The function that `program` calls, if it is on offer."""
        called = (program.function, program.digest)
        return next((one for one in self.functions if (one.name, one.id) == called), None) if program.function else None

    def engine_for(self, program: Program) -> str:
        """What computes the result of `program` here. For a function it is its build, so two builds never vote
        together. Where nobody votes, any build will do."""
        if (function := self.function_for(program)) is None:
            return self.engine
        return build_engine(function.build) if program.needs_one_build else ""

    @property
    def simulated_parts(self) -> tuple[str, ...]:
        """Also those that only some jobs use."""
        return (*self.simulated, *(word for word in self.capabilities if word == SIM_ENCLAVE))
