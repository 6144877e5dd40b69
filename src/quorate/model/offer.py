"""A provider's signed statement of its capabilities and prices (protocol message 1). The provider measures its
capabilities in a self-test when it starts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Annotated, Final, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.buying import Hold
from quorate.model.contracts.stark import CLASSES
from quorate.model.program import FUNCTION, Program
from quorate.model.protocols import NEWEST, OLDEST, RULES, Since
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
"""The capability that marks a provider whose guests run on a Ray cluster."""
RAY_WEAKENS = (
    "Programs, inputs and results cross the cluster unsealed. Whoever can use the cluster can read and change them, "
    "and can take the provider's keys, because Ray unpickles what it gets."
)
GPU_JAIL = ("weaker_gpu_jail",)
"""The isolation that a function on a GPU reports instead of the usual jail layers."""
Words = Annotated[tuple[Word, ...], msgspec.Meta(max_length=32)]
FUNCTIONS_MAX = 16
CAPABILITIES_MAX = RULES[NEWEST].capabilities_max
CREDENTIALS_MAX = 4
PRICED_ROWS = CLASSES[1:]
"""The sizes of a proof's table, in rows, that have a price. A smaller table costs as much as the first size."""


@cache
def tiers_of(device_class: str) -> tuple[str, ...]:
    """Return the tiers of WebAssembly that a device of this class may offer."""
    rank = DEVICE_CLASSES.index(device_class)
    return tuple(tier for tier, least in TIER_CLASSES.items() if rank >= DEVICE_CLASSES.index(least))


def enclave_classes(family: str) -> tuple[str, ...]:
    """Return the device classes that may offer an enclave of this family. A real enclave needs a server. The simulation
    needs no special hardware, but is not allowed on microcontrollers and small boards either."""
    return DEVICE_CLASSES[DEVICE_CLASSES.index("Gateway" if family == SIM_ENCLAVE else "Inference") :]


class Prices(Part, frozen=True):
    """Prices in micro-credits: for a run, for each 10^6 fuel (rounded up), and for a valid opening in a round without a
    quorum (R6). A function call is also charged per minute, and per mebibyte of input and result. Prices that do not
    apply are 0. `prove_micro` has the price of a proof for each table size: 2^10, 2^12, 2^14, 2^16 and 2^18 rows. It is
    empty unless the provider has made and verified a proof in its self-test."""

    base_micro: Micro
    per_mega_fuel_micro: Micro
    attempt_micro: Micro
    per_minute_micro: Micro
    per_mebibyte_micro: Micro
    prove_micro: Annotated[tuple[Micro, ...], msgspec.Meta(max_length=len(PRICED_ROWS))]

    def __post_init__(self) -> None:
        """`prove_micro` is empty, or has five amounts that never decrease."""
        amounts = self.prove_micro
        if len(amounts) not in (0, len(PRICED_ROWS)) or tuple(sorted(amounts)) != amounts:
            raise InvalidField(
                f"in the provider's offer, the prices of proofs {str(list(amounts))[:80]} are incomplete or not in "
                "ascending order",
                field="prove_micro",
                limit=f"none, or {len(PRICED_ROWS)} that never fall, one for each size of proof",
            )

    def scaled(self, change: Callable[[int], int]) -> Prices:
        """Return the prices with `change` applied to each amount."""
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
    """Return the `engine` string by which an agreement names this build of a function."""
    return f"build {build.hex()[:48]}"


class TierPrice(Part, frozen=True):
    """A privacy tier that the provider offers, and the factor on its prices for that tier, in thousandths."""

    name: Word
    per_mille: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]


class EnclaveOffer(Part, frozen=True):
    """The enclave of a provider: the family of its evidence, the digest of the root that signs it, and the measurement
    of its code."""

    family: Word
    root: Hash
    measurement: Measurement


class HostingOffer(Part, frozen=True):
    """A provider's terms for hosting services. It signs their slots (numbered batches of messages) with the Ed25519
    `key`. The prices are per minute in which a message arrives, per 10^9 fuel, and per mebibyte stored for a day."""

    key: Bytes32
    minute_micro: Micro
    giga_fuel_micro: Micro
    mebibyte_day_micro: Micro


class Offer(Value, frozen=True, tag="offer"):
    """A provider's signed statement of what it can run, and at what price. The ledger records its operator.

    - `capabilities` lists the profiles and tiers that passed the self-test, such as `wasm:command` and `tier:full`, and
      the `functions`, such as `function:search`. Only functions can have a GPU, so `gpu_units` is 0.
    - `isolation` lists the active jail layers. `simulated` lists simulated components that every job would rely on, and
      is empty on real machines. The `enclave` is used only by jobs that request it.
    - `memory_bytes_max` and `fuel_per_s` apply to one guest. Cores, storage, speed and bandwidth (of the machine, not
      of a link) are measured at startup; the operator may lower them. A `device_profile` imitates a small board's
      limits.
    - The provider promises to have an offer posted in `uptime_per_mille` of all hours; 0 promises nothing.
    - `answers` is the digest of a request for offers (`Ask`), or empty for an offer that is open to all jobs. With a
      digest, the offer is valid only for that request, and for at most `slots` of its jobs.
    - `credentials` has the digests of blobs with credential presentations. `region` and `build` are unverified; `build`
      is the SHA-256 of the list of the provider's installed files, or empty if there is no list.
    - `protocol` is the newest protocol that the provider supports.
    """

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
    hold: Hold  # whether jobs are firm, stoppable or on reserved machines
    issued_ms: Ms
    expires_ms: Ms
    protocol: Annotated[Small, Since(10)] = OLDEST

    def function_for(self, program: Program) -> FunctionOffer | None:
        """Return the offered function that `program` calls, or None."""
        called = (program.function, program.digest)
        return next((one for one in self.functions if (one.name, one.id) == called), None) if program.function else None

    def engine_for(self, program: Program) -> str:
        """Return the name of the engine that would run `program`. For a function it is the build, so that two builds
        never vote together, or empty if the members do not vote."""
        if (function := self.function_for(program)) is None:
            return self.engine
        return build_engine(function.build) if program.needs_one_build else ""

    @property
    def simulated_parts(self) -> tuple[str, ...]:
        """All simulated components, including the enclave, which only some jobs use."""
        return (*self.simulated, *(word for word in self.capabilities if word == SIM_ENCLAVE))
