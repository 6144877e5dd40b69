"""Divides the memory of a provider's machine among its guests and models.

The shares are based on total memory and not on what is free at startup, because an offer stays valid for long.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from quorate.errors import UnsupportedMachine
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.catalogue import CatalogueModel, models_of
from quorate.execute.limits.machine_memory import memory_available, memory_for_a_guest, memory_total, power_of_two_in
from quorate.execute.pool.worker_count import slots_default
from quorate.home.config import NodeConfig
from quorate.model.network import LIMITS_MAX
from quorate.model.nodes.device_profiles import NODE_BYTES, profile_named
from quorate.model.units import MIB

EVERYDAY_BYTES = 1024 * MIB  # enough memory for an ordinary guest


def memory_of_provider(config: NodeConfig, sold: Iterable[str] = ()) -> int:
    """Return the bytes that all guests of this provider may use together. The weights of the models among the `sold`
    functions are subtracted, but enough is left for a call of each model."""
    models = [model for name in sold if (model := find_model(name))]
    left = memory_for_a_guest(1, config.providers_here, sum(model.loaded_bytes for model in models))
    needed = max((power_of_two_in(2 * model.call_memory_bytes - 1) for model in models), default=0)
    return min(memory_for_a_guest(1, config.providers_here), max(left, needed))


def require_room(model: CatalogueModel, providers: int = 1) -> None:
    """Raise UnsupportedMachine unless the currently free memory lets each provider load the model and run one call."""
    free_bytes = memory_available()
    needs = {
        one.name: providers * (one.loaded_bytes + one.call_memory_bytes) for one in (*models_of(model.task), model)
    }
    if needs[model.name] <= free_bytes:
        return
    for_whom = f" for {providers} providers" if providers > 1 else ""
    text = f"{model.name} needs {needs[model.name] // MIB:,} MiB{for_whom}, but only {free_bytes // MIB:,} MiB are free"
    smaller = (
        f"use a smaller model: quorate function add {name}" for name, needed in needs.items() if needed <= free_bytes
    )
    raise UnsupportedMachine(text, field="memory", fix=next(smaller, "stop other programs, or remove another function"))


def within_caps(config: NodeConfig, sold: Iterable[str] = ()) -> NodeConfig:
    """Return `config` with the slots and guest memory reduced to what the machine, its profile and stated cores allow.
    Jails are sized by this, so the offer must not promise more. One guest may use all of its provider's memory, because
    `memory_gate.py` then makes the others wait."""
    slots, profile = _count_slots(config), profile_named(config.device_profile)
    guests = _count_guests(config)
    share = min(config.guest_memory_bytes_max, memory_of_provider(config, sold))
    if config.ray:  # each actor reserves this much in the cluster
        share = min(share, LIMITS_MAX.memory_bytes, power_of_two_in(memory_for_a_guest(guests, config.providers_here)))
    if profile is not None:
        share = min(share, power_of_two_in((profile.memory_bytes - NODE_BYTES) // guests))
    return msgspec.structs.replace(config, slots=slots, guest_memory_bytes_max=share)


def count_allowed_cores(config: NodeConfig) -> int:
    """Return how many cores all programs of the provider may use together, or 0 if its operator has set no limit."""
    if profile_named(config.device_profile) is None:
        return config.stated_cpu_cores
    # A profile's memory is divided among this many guests, so no more may run in all engines together.
    guests = _count_guests(config)
    return min(guests, config.stated_cpu_cores or guests)


def _count_slots(config: NodeConfig) -> int:
    return min(config.slots, config.stated_cpu_cores or config.slots)


def _count_guests(config: NodeConfig) -> int:
    return _count_slots(config) * (2 if config.containers else 1)  # containers have slots of their own


def slots_for_each(providers: int) -> int:
    """Return the number of slots for each new provider on this machine. It is below the number of cores if each guest
    would otherwise get less than `EVERYDAY_BYTES`. Memory never cuts it below two, so a long job cannot block all."""
    return min(slots_default(), max(2, memory_total() // (max(1, providers) * EVERYDAY_BYTES)))
