"""The self-test of a provider, which offers only the capabilities that pass it. At each start, a known program runs in
the jail for each capability, for each tier, and for a guest's memory. The engine's version is identified by its results
on test vectors. Runtimes are tested when they are installed, and the secret-shares worker when it first starts
(docs/adr/secret-shares.md).

No ordinary job uses a simulated part, so the offer's `simulated` stays empty; the simulated enclave has its own
self-test. This self-test does not look for GPUs, so it offers none.
"""

from __future__ import annotations

import logging
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import WASM_PAGE_BYTES, Engine, Execution, Limits, Task
from quorate.execute.kind import SELF_TEST_LIMITS, KnownProgram
from quorate.execute.kinds import KINDS
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.limits.machine_memory import memory_for_a_guest, power_of_two_in, round_memory
from quorate.execute.parties.task import RUNS_PLANS
from quorate.execute.wasm.engine_fingerprint import behaviour_of, read_second_vectors
from quorate.home.config import NodeConfig
from quorate.model.buying import FIRM
from quorate.model.network import LIMITS_MAX
from quorate.model.nodes.device_profiles import profile_named
from quorate.model.offer import SIM_ENCLAVE, Offer, prices_of, tiers_of
from quorate.model.program import RUNS_SECOND_ENGINE, TIER_LIMITS
from quorate.model.runs.trap import RunStatus
from quorate.model.units import HOUR_MS, Digest, Fuel, Millis, NodeId
from quorate.node.build_manifest import own_build
from quorate.node.roles.provider.capacity import offered_machine, stabilize_figure
from quorate.privacy.tiers import tier_prices

log = logging.getLogger("quorate.node")

OFFER_VALID_MS = 2 * HOUR_MS
"""An offer is renewed after half of this time, so it also serves as a heartbeat and as evidence of uptime."""
FUEL_OFFERED = 10**15
"""Enough for about a day, so that a long run is ended by the job's time limit and not by the provider's fuel limit."""


# (module (memory (export "memory") 1)
#   (func (export "run") (result i32) (local $page i32) (local $left i32)
#     (loop $grow (br_if $grow (i32.ne (memory.grow (memory.size)) (i32.const -1))))
#     (loop $touch
#       (i32.store8 (i32.mul (local.get $page) (i32.const 4096)) (i32.const 1))
#       (local.set $page (i32.add (local.get $page)
#         (select (i32.const 1) (i32.const 65536) (i32.lt_u (local.get $page) (i32.const 65535)))))
#       (br_if $touch (i32.lt_u (local.get $page) (i32.mul (memory.size) (i32.const 16)))))
#     (local.set $left (i32.const 19700000))
#     (loop $work (br_if $work (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))
#     (memory.size)))
FILLS = bytes.fromhex(
    "0061736d010000000105016000017f030201000503010001071002066d656d6f727902000372756e00000a52015001027f03403f"
    "004000417f470d000b034020004180206c41013a00002000410141808004200041ffff03491b6a210020003f0041106c490d000b"
    "41a0b2b20921010340200141016b22010d000b3f000b"
)
"""A program that doubles its memory until that fails, computes for a while, and returns the size. It writes to every
page of the first 256 MiB, but only to the last page of each further 256 MiB, as gigabytes would take seconds."""


class Passed(NamedTuple):
    """The self-test's results: the capabilities and tiers (WebAssembly's sets of limits) that passed, the memory that a
    guest got, the engine's version, the jail's isolation `layers`, and a guest's speed on a whole core."""

    capabilities: tuple[str, ...]
    memory_bytes: int
    engine_version: str
    layers: tuple[str, ...]
    fuel_per_s: int


async def self_test(config: NodeConfig, engine: Engine) -> Passed:
    # `engine` must already be started. Its name is read first, because a worker caches only its first machine code.
    engine_version = await _engine_name(engine)
    capabilities, layers = await _test_capabilities(engine)
    tiers, memory_bytes, fuel_per_s = await _test_tiers(config, engine)
    return Passed((*capabilities, *tiers), memory_bytes, engine_version, layers, fuel_per_s)


def _known() -> list[KnownProgram]:
    return [known for kind in KINDS for known in kind.self_tests()]


def tested_words() -> tuple[str, ...]:
    """Return the names (*words*) of all capabilities that have a self-test."""
    return (*(known.word for known in _known()), RUNS_SECOND_ENGINE, *(f"tier:{tier}" for tier in TIER_LIMITS))


async def measured_offer(
    config: NodeConfig, network: Digest, node: NodeId, engine: Engine, seal_public: bytes, now_ms: int
) -> Offer:
    """Run the self-tests and build an Offer from their results. `engine` must already be started."""
    machine, shown = offered_machine(config), await self_test(config, engine)
    return Offer(
        network=network,
        provider=node,
        prices=prices_of(config.base_micro, config.per_mega_fuel_micro, config.attempt_micro),
        tiers=tier_prices((*shown.capabilities, RUNS_PLANS, SIM_ENCLAVE), config.tier_per_mille),
        functions=(),
        seal_key=seal_public,
        engine=shown.engine_version,
        build=own_build(),
        capabilities=shown.capabilities,
        isolation=shown.layers,
        simulated=(),
        enclave=None,
        hosting=None,
        device_class=config.device_class,
        region=config.region,
        credentials=(),
        memory_bytes_max=shown.memory_bytes,
        fuel_max=Fuel(FUEL_OFFERED),
        cpu_cores=machine.cpu_cores,
        storage_bytes=machine.storage_bytes,
        bandwidth_bytes_per_s=machine.bandwidth_bytes_per_s,
        fuel_per_s=_scale_to_profile(config, stabilize_figure(config.folder, "fuel_per_s", shown.fuel_per_s)),
        device_profile=config.device_profile,
        gpu_units=0,
        slots=config.slots,
        uptime_per_mille=config.uptime_per_mille,
        answers=b"",
        hold=FIRM,
        issued_ms=Millis(now_ms),
        expires_ms=Millis(now_ms + OFFER_VALID_MS),
    )


def _scale_to_profile(config: NodeConfig, amount: int) -> int:
    """Scale `amount` by the device profile's CPU share. The self-test itself runs at full speed, for a fast start."""
    profile = profile_named(config.device_profile)
    return amount * profile.cpu_per_mille // WHOLE_CORE if profile else amount


async def _engine_name(engine: Engine) -> str:
    name, differences = await behaviour_of(engine)
    if differences:
        fix = "reinstall Quorate with the wasmtime version that it requires, and restart"
        text = "the engine is offered as %s, and cannot vote with released ones: %s (%d vectors differ); fix: %s"
        log.error(text, name, differences[0], len(differences), fix)
    return name


async def _test_capabilities(engine: Engine) -> tuple[list[str], tuple[str, ...]]:
    shown: list[str] = []
    layers: tuple[str, ...] = ()
    for known in _known():
        execution = await engine.run(known.task)
        layers = layers or execution.layers
        if execution.status == RunStatus.SUCCESS and known.is_right(execution.output):
            shown.append(known.word)
        else:
            log.error("self-test of %s ended as %s: not offered", known.word, execution.status)
    _, differences = await behaviour_of(engine, read_second_vectors())
    if differences:
        log.error("self-test of %s failed, because %s: not offered", RUNS_SECOND_ENGINE, differences[0])
    else:
        shown.append(RUNS_SECOND_ENGINE)
    return shown, layers


async def _test_tiers(config: NodeConfig, engine: Engine) -> tuple[list[str], int, int]:
    """Return the tiers that passed, the memory that a guest got, and its speed. The light tier is tested at its limits.
    The full tier is tested with all of its memory but only the light tier's fuel, because more would take seconds. The
    measured speed shows whether the whole fuel would fit into the time limit."""
    whole = min(memory_for_a_guest(1, config.providers_here), round_memory(config.guest_memory_bytes_max))
    memory = tested = power_of_two_in(min(whole, LIMITS_MAX.memory_bytes))
    light = await _fill_memory(engine, min(memory, TIER_LIMITS["light"][0]))
    if light is None:
        return [], 0, 0
    while memory > TIER_LIMITS["light"][0] and await _fill_memory(engine, memory) is None:
        memory //= 2
    fits = []
    for tier, (memory_bytes, fuel, run_ms) in TIER_LIMITS.items():
        if memory >= memory_bytes and light.cpu_ms * fuel <= run_ms * _scale_to_profile(config, light.fuel_used):
            fits.append(tier)
        else:
            log.info("tier %s is not offered: a program may use only %d MiB here", tier, memory >> 20)
    tiers = [f"tier:{tier}" for tier in tiers_of(config.device_class) if tier in fits]
    # The test covers only a power of two up to 4 GiB. If that passed, offer all the memory.
    return tiers, whole if memory == tested else memory, 1000 * light.fuel_used // max(1, light.cpu_ms)


async def _fill_memory(engine: Engine, memory_bytes: int) -> Execution | None:
    """Run a program that fills `memory_bytes` and uses the light tier's fuel. Return None if it failed."""
    fuel = TIER_LIMITS["light"][1]
    execution = await engine.run(
        Task(
            id=b"self-test %d" % memory_bytes,
            module=FILLS,
            digest=blob_digest(FILLS),
            limits=Limits(memory_bytes=max(memory_bytes, WASM_PAGE_BYTES), fuel=fuel, run_ms=SELF_TEST_LIMITS.run_ms),
        )
    )
    pages = (memory_bytes // WASM_PAGE_BYTES).to_bytes(4, "little")
    if execution.status == RunStatus.SUCCESS and execution.output == pages:
        return execution
    log.error("self-test with %d MiB ended as %s: not offered", memory_bytes >> 20, execution.status)
    return None


def same_but_dates(one: Offer, other: Offer) -> bool:
    dated: Offer = msgspec.structs.replace(one, issued_ms=other.issued_ms, expires_ms=other.expires_ms)
    return dated == other


def reuse_offer(last: Offer, measured: Offer) -> Offer:
    """Return the previous offer if it has the same content and over half of its time left, or else `measured`. The
    ledger limits the number of valid offers, so a restart should not use up another one."""
    left_ms = last.expires_ms - measured.issued_ms
    return last if same_but_dates(last, measured) and 2 * left_ms > last.expires_ms - last.issued_ms else measured
