"""The memory of a guest follows from what the machine and its control groups leave, and from who shares it."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.execute.limits import machine_memory
from quorate.execute.limits.machine_memory import memory_available, memory_for_a_guest, memory_total
from quorate.model.units import MIB
from quorate.node.roles.provider import available_memory

MACHINE = 8_000 * MIB


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """8,000 MiB are free, and nothing is limited."""
    (tmp_path / "proc" / "self").mkdir(parents=True)
    (tmp_path / "proc" / "meminfo").write_text(f"MemTotal: {2 * MACHINE >> 10} kB\nMemAvailable: {MACHINE >> 10} kB\n")
    (tmp_path / "proc" / "self" / "cgroup").write_text("0::/user/app\n")
    return tmp_path


def group(folder: Path, limit: str, used: int, cached: int, names: tuple[str, str, str]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / names[0]).write_text(f"{limit}\n")
    (folder / names[1]).write_text(f"{used}\n")
    (folder / "memory.stat").write_text(f"anon 1\n{names[2]} {cached}\n")


def available(machine: Path) -> int:
    return memory_available(machine / "proc", machine / "cgroup")


def test_without_limits_the_machine_counts(machine: Path) -> None:
    assert available(machine) == MACHINE


def test_the_narrowest_group_counts(machine: Path) -> None:
    names = ("memory.max", "memory.current", "inactive_file")
    group(machine / "cgroup" / "user", str(900 * MIB), 500 * MIB, 100 * MIB, names)
    group(machine / "cgroup" / "user" / "app", "max", 1, 1, names)
    assert available(machine) == 500 * MIB
    group(machine / "cgroup" / "user" / "app", str(100 * MIB), 200 * MIB, 0, names)
    assert available(machine) == 0, "more is used than allowed"


def test_the_total_does_not_depend_on_what_is_in_use(machine: Path) -> None:
    assert memory_total(machine / "proc", machine / "cgroup") == 2 * MACHINE
    group(machine / "cgroup" / "user", str(900 * MIB), 800 * MIB, 0, ("memory.max", "memory.current", "inactive_file"))
    assert memory_total(machine / "proc", machine / "cgroup") == 900 * MIB


def test_groups_of_the_first_version(machine: Path) -> None:
    names = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file")
    (machine / "proc" / "self" / "cgroup").write_text("5:cpu:/\n4:memory:/app\n0::/\n")
    group(machine / "cgroup" / "memory" / "app", str(300 * MIB), 100 * MIB, 0, names)
    group(machine / "cgroup" / "memory", str(2**63 - 4096), 1, 0, names)
    assert available(machine) == 200 * MIB


def test_a_system_that_does_not_say_has_none(tmp_path: Path) -> None:
    assert available(tmp_path) == 0


@pytest.mark.parametrize(
    ("total_mib", "slots", "providers", "each_mib"),
    [
        (8_000, 4, 4, 256),
        (8_000, 1, 1, 6_656),
        (64_000, 1, 4, 13_824),
        (2_000, 4, 4, 64),
        (2_000, 2, 1, 512),
        (100, 4, 64, 0),
    ],
)
def test_guests_share_seven_eighths_of_the_memory(
    monkeypatch: pytest.MonkeyPatch, total_mib: int, slots: int, providers: int, each_mib: int
) -> None:
    monkeypatch.setattr(machine_memory, "memory_total", lambda: total_mib * MIB)
    assert memory_for_a_guest(slots, providers) // MIB == each_mib


@pytest.mark.parametrize(("total_mib", "slots"), [(64_000, 4), (13_000, 3), (9_000, 2), (1_000, 2)])
def test_new_providers_give_up_slots_for_memory(monkeypatch: pytest.MonkeyPatch, total_mib: int, slots: int) -> None:
    monkeypatch.setattr(available_memory, "memory_total", lambda: total_mib * MIB)
    monkeypatch.setattr("os.sched_getaffinity", lambda _: range(8))
    assert available_memory.slots_for_each(4) == slots


def test_macos_has_no_proc_and_counts_all_of_its_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr("sys.platform", "darwin")
        patch.setattr("os.sysconf", {"SC_PHYS_PAGES": 64_000, "SC_PAGE_SIZE": 16_384}.__getitem__)
        assert available(tmp_path) == 1_000 * MIB
