"""What an offer says of its machine was measured on it at this start, or says that it was not."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec
import pytest
import wasmtime

from quorate.crypto.digests import blob_digest
from quorate.errors import AboveCap, InvalidField
from quorate.execute import worker_jail
from quorate.execute.engine import RELEASED_ENGINE, Execution, Task
from quorate.execute.kinds import wasm
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.home.config import NodeConfig, load_config
from quorate.model.offer import Offer
from quorate.model.program import LINKED, RUNS_SECOND_ENGINE, TIER_LIMITS
from quorate.model.units import MIB, Digest, NodeId
from quorate.node.deployment.resource_caps import NodeCaps
from quorate.node.roles.provider import selftest
from quorate.node.roles.provider.capacity import (
    REMEMBERED,
    card_speeds,
    cores_usable,
    offered_machine,
    stabilize_figure,
)
from quorate.node.roles.provider.selftest import measured_offer
from quorate.texts.release_manifest import FILE_LIST_TYPE
from quorate.texts.signed import sign

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        bool(worker_jail.missing(worker_jail.layers())) or not worker_jail.machine_name(),
        reason="this machine cannot jail workers",
    ),
]


async def offer_of(home: Path, **settings: object) -> Offer:
    config = NodeConfig(roles=("provider",), name="p", home=str(home), listen="", connect=(), **settings)  # type: ignore[arg-type]
    config.folder.mkdir(exist_ok=True)
    engine = WorkerPool(PoolSettings(slots=1, memory_bytes_max=config.guest_memory_bytes_max))
    await engine.start()
    try:
        return await measured_offer(config, Digest(bytes(32)), NodeId(bytes(32)), engine, b"", 1_000)
    finally:
        await engine.close()


async def test_an_offer_says_what_the_machine_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "list").write_bytes((listed := sign(FILE_LIST_TYPE, b"")).to_bytes())
    monkeypatch.setattr("quorate.node.build_manifest.LIST_NAME", str(tmp_path / "list"))
    offer = await offer_of(tmp_path)
    assert offer.build.hex() == listed.digest
    found = os.statvfs(tmp_path)
    assert offer.cpu_cores == cores_usable() <= len(os.sched_getaffinity(0))
    assert 0 < offer.storage_bytes <= found.f_bavail * found.f_frsize + (1 << 30)
    assert offer.storage_bytes.bit_count() == 1
    assert offer.engine == RELEASED_ENGINE
    assert offer.capabilities == (
        "wasm:pure",
        "wasm:command",
        "wasm:linked",
        "bytecode:contract",
        "wasm:contract",
        "wasm:engine-2",
        "tier:light",
        "tier:full",
    )


async def test_memory_and_tiers_are_what_a_guest_was_seen_to_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert (await offer_of(tmp_path, guest_memory_bytes_max=300 * MIB)).memory_bytes_max == 256 * MIB
    for memory, tiers in ((6144 * MIB, {"tier:light", "tier:full"}), (64 * MIB, {"tier:light"}), (8 * MIB, set())):
        monkeypatch.setattr(selftest, "memory_for_a_guest", lambda slots, providers, most=memory: most)
        offer = await offer_of(tmp_path, guest_memory_bytes_max=1 << 44)
        assert offer.memory_bytes_max == memory
        assert {word for word in offer.capabilities if word.startswith("tier:")} == tiers


async def test_a_tier_needs_a_guest_that_got_its_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The machine says that it has enough, and the guest gets one page."""
    monkeypatch.setattr(selftest, "FILLS", wasm.ANSWERS)
    offer = await offer_of(tmp_path)
    assert offer.memory_bytes_max == 0
    assert not [word for word in offer.capabilities if word.startswith("tier:")]


@pytest.mark.parametrize(("cpu_ms", "tiers"), [(300, ["tier:light", "tier:full"]), (301, ["tier:light"]), (5_001, [])])
async def test_a_machine_that_is_too_slow_for_a_tier_does_not_offer_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cpu_ms: int, tiers: list[str]
) -> None:
    """The fuel of the light tier takes `cpu_ms`. The full tier has 100 times as much fuel, and 30 seconds."""
    run = WorkerPool.run

    async def slow(pool: WorkerPool, task: Task) -> Execution:
        done = await run(pool, task)
        return msgspec.structs.replace(done, cpu_ms=cpu_ms, fuel_used=TIER_LIMITS["light"][1])

    monkeypatch.setattr(WorkerPool, "run", slow)
    capabilities = (await offer_of(tmp_path)).capabilities
    assert [word for word in capabilities if word.startswith("tier:")] == tiers


async def test_the_class_that_the_operator_states_bounds_the_tiers(tmp_path: Path) -> None:
    assert "tier:full" not in (await offer_of(tmp_path, device_class="Community")).capabilities


async def test_what_does_not_pass_its_test_is_not_offered(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    answers_43 = f"""(module (import "blake3:{blob_digest(wasm.ANSWERS).hex()}" "run" (func (result i32)))
        (func (export "run") (result i32) i32.const 43))"""
    monkeypatch.setattr(wasm, "HANDS_ON", bytes(wasmtime.wat2wasm(answers_43)))
    assert LINKED not in (await offer_of(tmp_path)).capabilities


async def test_the_second_engine_is_offered_only_if_it_shows_its_vectors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert RUNS_SECOND_ENGINE in (await offer_of(tmp_path)).capabilities
    monkeypatch.setitem(selftest.read_second_vectors().ends, "collections", "success, fuel 1, 0")
    offer = await offer_of(tmp_path)
    assert RUNS_SECOND_ENGINE not in offer.capabilities
    assert offer.engine == RELEASED_ENGINE


async def test_fewer_cores_are_offered_where_fewer_may_be_used(tmp_path: Path) -> None:
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(allowed)})
    try:
        assert (await offer_of(tmp_path)).cpu_cores == 1
    finally:
        os.sched_setaffinity(0, allowed)


async def test_no_gpu_is_offered_without_a_device_that_passed_a_test(tmp_path: Path) -> None:
    assert (await offer_of(tmp_path)).gpu_units == 0


async def test_an_operator_may_offer_less_than_is_measured(tmp_path: Path) -> None:
    measured = await offer_of(tmp_path)
    assert measured.bandwidth_bytes_per_s > MIB
    assert 10**7 < measured.fuel_per_s < 10**12
    less = await offer_of(tmp_path, stated_cpu_cores=1, stated_storage_bytes=3 * MIB, stated_bandwidth_bytes_per_s=999)
    assert (less.cpu_cores, less.storage_bytes, less.bandwidth_bytes_per_s) == (1, 3 * MIB, 999)


@pytest.mark.parametrize(
    ("stated", "field"),
    [
        ({"stated_cpu_cores": 4_000}, "cpu-cores"),
        ({"stated_storage_bytes": 1 << 60}, "storage-mib"),
        ({"stated_bandwidth_bytes_per_s": 1 << 50}, "bandwidth-kib"),
    ],
)
def test_a_higher_number_by_hand_is_refused(tmp_path: Path, stated: dict[str, int], field: str) -> None:
    """Both as an option and in the configuration."""
    config = NodeConfig(roles=("provider",), name="", home=str(tmp_path), listen="", connect=(), **stated)
    for attempt in (lambda: offered_machine(config), lambda: NodeCaps(**stated).check(tmp_path / "new", 1)):
        with pytest.raises(AboveCap, match="as measured") as caught:
            attempt()
        assert caught.value.field == field


async def test_an_offer_under_a_profile_names_it_and_has_its_speed(tmp_path: Path) -> None:
    slow = await offer_of(tmp_path, device_profile="pi-zero-2w")
    whole = msgspec.json.decode((tmp_path / "p" / REMEMBERED).read_bytes())["fuel_per_s"]
    assert (slow.device_profile, slow.fuel_per_s) == ("pi-zero-2w", whole // 10)


def test_noise_makes_no_new_offer_and_a_real_change_does(tmp_path: Path) -> None:
    figures = [stabilize_figure(tmp_path, "speed", measured) for measured in (1_234, 700, 2_900, 290, 400)]
    assert figures == [1_200, 1_200, 1_200, 290, 290]


def test_a_control_group_and_a_network_card_lower_the_figures(tmp_path: Path) -> None:
    for name, text in {
        "self/cgroup": "0::/outer/inner\n",
        "outer/cpu.max": "50000 100000",
        "outer/inner/cpu.max": "max 100000",
        "net/route": "Iface Destination\nother 0000A8C0 0\neth0 00000000 0\n",
        "eth0/speed": "100",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert (cores_usable(tmp_path, tmp_path), card_speeds(tmp_path, tmp_path)) == (1, [12_500_000])


@pytest.mark.parametrize("stated", ["-1", "9223372036854775808", "1.5", '"much"'])
def test_a_statement_that_is_no_bandwidth_is_refused(tmp_path: Path, stated: str) -> None:
    path = tmp_path / "config.json"
    path.write_text(
        f'{{"roles":["provider"],"name":"p","home":"/h","listen":"","connect":[],"stated_bandwidth_bytes_per_s":{stated}}}'
    )
    with pytest.raises(InvalidField, match="stated_bandwidth_bytes_per_s"):
        load_config(path)


async def test_storage_on_offer_is_no_more_than_what_is_free_and_at_least_half_of_it(tmp_path: Path) -> None:
    before = os.statvfs(tmp_path)
    offered = (await offer_of(tmp_path, data_bytes_max=1 << 62)).storage_bytes
    free_bytes = before.f_bavail * before.f_frsize
    slack = free_bytes // 8
    assert free_bytes // 2 - slack <= offered <= free_bytes + slack
