"""Decides whether the requester's own node runs a job, or the job is bought from providers.

This comes before matching, which never selects the requester's node. The client calls `place` before it encrypts a job,
because only the client may decide who reads the input. The node calls `find_local_obstacle` again before it accepts the
job.
"""

from __future__ import annotations

from quorate.errors import CannotRunHere
from quorate.market.offer_fit import misfit
from quorate.model.job import JobCore
from quorate.model.offer import ON_RAY, Offer, tiers_of
from quorate.model.program import TIER_LIMITS
from quorate.model.responses.views import OwnMachine

SOON_MS = 1_000
"""The longest expected wait for a free slot on the own node. Buying the job would take about as long."""
NO_WORKERS = "does not run jobs for you"


def place(core: JobCore, machine: OwnMachine) -> str:
    """Return why a job without a chosen proof method must be bought, or "". The text completes "your node ..."."""
    if why := find_local_obstacle(core, machine):
        return why
    assert machine.offer is not None
    ahead = machine.busy + 1 - machine.offer.slots
    return "will not have a free slot soon" if ahead * machine.usual_ms > SOON_MS * machine.offer.slots else ""


def find_local_obstacle(core: JobCore, machine: OwnMachine) -> str:
    """Return why the node cannot run the job even after waiting, or "" if it can."""
    if why := beyond_class(core, machine.device_class):
        return why
    if machine.offer is None:
        return NO_WORKERS
    if ON_RAY in machine.offer.capabilities:
        return "runs programs on a Ray cluster"
    if others := _needs_others(core):
        return f"cannot serve a job with {others} on its own"
    found = misfit(core, machine.offer)
    return found.sentence if found else ""


def require_here(core: JobCore, machine: OwnMachine) -> None:
    if why := find_local_obstacle(core, machine):
        fix = (
            "run the job on the network, or start a node of your own with --runs-jobs"
            if why == NO_WORKERS
            else "reduce the job's requirements, or run it on the network"
        )
        raise CannotRunHere(f"your node {why}", field="here", fix=fix)


def beyond_class(core: JobCore, device_class: str) -> str:
    """Return why the job exceeds the limits of the largest WebAssembly tier that `device_class` supports, or ""."""
    tiers = tiers_of(device_class)
    if len(tiers) == len(TIER_LIMITS):
        return ""
    if not tiers:
        return f"is of class {device_class}, which runs no jobs"
    memory, fuel, _ = TIER_LIMITS[tiers[-1]]
    if core.limits.memory_bytes <= memory and core.limits.fuel <= fuel:
        return ""
    return f"is of class {device_class}, which runs at most {memory:,} bytes of memory and {fuel:,} fuel"


def everyday_memory_bytes(offer: Offer) -> int:
    """Return the cap on the default memory limit of a job on the own node. It is at least the limit of the WebAssembly
    tier "full", so that a program which would work at a provider does not fail because the own machine is small."""
    return max(offer.memory_bytes_max, TIER_LIMITS["full"][0])


def _needs_others(core: JobCore) -> str:
    features = {
        "a contract call": core.call,
        f"privacy {','.join(core.privacy)}": core.privacy,
        "a bond": core.demands.bond_micro,
        "a choice of operators": core.demands.operators,
        "a --buy option": core.buy,
    }
    return next((what for what, given in features.items() if given), "")
