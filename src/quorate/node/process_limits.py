"""Holds the process of a node to its device profile. Its guests have caps of their own (`execute/cpu_share.py`)."""

from __future__ import annotations

import asyncio
import resource
import time

from quorate.execute.cpu_share import LOOK_S, CpuAccount
from quorate.model.device_profiles import DeviceProfile

REST_S_MAX = 0.5
"""A long debt is paid in parts, so that the node still answers its peers."""


async def keep_to(profile: DeviceProfile) -> None:
    """Runs as long as the node. Only the soft limit is lowered, because each worker sets its own."""
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or soft > profile.memory_bytes:
        resource.setrlimit(resource.RLIMIT_DATA, (profile.memory_bytes, hard))
    account = CpuAccount(profile.cpu_per_mille, time.process_time())
    while True:
        await asyncio.sleep(LOOK_S)
        _block(min(account.rest_s(time.process_time()), REST_S_MAX))


def _block(seconds: float) -> None:
    """The whole loop stands still, as it would while a slow processor works."""
    time.sleep(seconds)
