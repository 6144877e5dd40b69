"""Detects what a provider's machine should offer but does not: installed runtimes, and memory.

A feature that the operator has turned off, or limited with a device profile, is not reported.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from quorate.errors import cause_and_fix
from quorate.execute.containers.engine import Containers
from quorate.execute.limits.machine_memory import memory_for_a_guest, round_memory
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.runtimes.published import published
from quorate.execute.runtimes.store import RuntimeStore
from quorate.home.config import NodeConfig
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.offer import tiers_of
from quorate.model.program import TIER_LIMITS
from quorate.model.units import MIB

USEFUL_BYTES = TIER_LIMITS["full"][0]
"""A provider with less memory is left out of ordinary jobs."""
RESTART = "run quorate node stop and quorate node start"


class MachineChecks(NamedTuple):
    """Checks one provider's machine. `config` has its limits at startup, and the other fields are its runtimes."""

    config: NodeConfig
    runtimes: RuntimeStore | None = None
    native: OfferedScripts | None = None
    containers: Containers | None = None

    def list_problems(self, offered_bytes: int) -> tuple[NodeProblem, ...]:
        """Return the present problems of a provider that offers `offered_bytes` of memory to each program."""
        return (*self._check_memory(offered_bytes), *self._check_runtimes(offered_bytes))

    @property
    def _is_small_by_choice(self) -> bool:
        return bool(self.config.device_profile) or "full" not in tiers_of(self.config.device_class)

    def _check_memory(self, offered_bytes: int) -> Iterator[NodeProblem]:
        """Compare the offer with the machine as it is now, because a VM or a control group can be resized."""
        machine_bytes = memory_for_a_guest(1, self.config.providers_here)
        offers = f"the provider offers {offered_bytes // MIB:,} MiB of memory"
        if machine_bytes < offered_bytes:
            cause = f"{offers}, but its share of the machine has shrunk to {machine_bytes // MIB:,} MiB"
            yield NodeProblem("memory", cause, f"{RESTART}, so that it offers less")
        elif offered_bytes < min(machine_bytes, round_memory(self.config.guest_memory_bytes_max)):
            yield NodeProblem("memory", f"{offers}, because its self-test failed with more", f"free memory, {RESTART}")
        elif offered_bytes < USEFUL_BYTES and not self._is_small_by_choice:
            if machine_bytes < USEFUL_BYTES:
                change = "give the machine or its control group more memory"
            else:
                change = f"check that guest_memory_bytes_max in {self.config.folder / 'config.json'} allows more"
            cause = f"{offers}, and ordinary jobs need {USEFUL_BYTES // MIB} MiB"
            yield NodeProblem("memory", cause, f"{change}, then {RESTART}")

    def _check_runtimes(self, offered_bytes: int) -> Iterator[NodeProblem]:
        if self.native is not None and self.native.failure:
            yield _build_runtime_problem("native", self.native.failure, "run quorate doctor")
        if self.containers is not None and self.containers.lack:
            yield _build_runtime_problem("container", self.containers.lack, f"run quorate doctor, then {RESTART}")
        if self.runtimes is None:
            return
        for known in published():
            needed_bytes = known.runtime.memory_bytes_min
            if needed_bytes <= offered_bytes:
                if reason := self.runtimes.diagnose(known):
                    yield _build_runtime_problem(known.name, reason, f"run quorate runtime add {known.name}")
            elif self.runtimes.has(known) and not self._is_small_by_choice:
                reason = f"it needs {needed_bytes // MIB} MiB of memory"
                yield _build_runtime_problem(known.name, reason, "give the provider more memory")


def _build_runtime_problem(name: str, reason: str, default_fix: str) -> NodeProblem:
    """Return the problem of the runtime `name`. `reason` may end with a fix of its own."""
    cause, fix = cause_and_fix(reason)
    return NodeProblem("runtime", f"the runtime {name} is installed, but not offered: {cause}", fix or default_fix)
