"""Locks the conda packages of a job."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from quorate.client.drafting.conda.needs import CondaLock, CondaNeeds
from quorate.client.drafting.conda.project import CondaProject
from quorate.client.drafting.conda.system_packages import SHELL_TOOLS, is_compiler
from quorate.client.drafting.version_options import VersionOptions
from quorate.model.environment_lock import CondaPackage

__all__ = ["CondaLock", "CondaNeeds", "lock_conda"]


def lock_conda(
    project: CondaProject, needs: CondaNeeds, options: VersionOptions, note: Callable[[str], None]
) -> CondaLock:
    """Raises UnmetPin or another UserError, or a WorldError if the channel does not answer."""
    specs = [f"python={needs.python}" if needs.python else "python<3.15"] if needs.is_python_required else []
    specs += [one.spec for one in project.environment.requirements] if project.environment else []
    specs += [f"{name}=={version}" for name, version in needs.python_pins.items()]
    specs += SHELL_TOOLS if needs.programs is not None else ()
    if needs.r_files:
        names = re.findall(rb"library\((\w[\w.]*)\)", b"".join(needs.r_files.values()))
        specs += ["r-base", "which", *(f"r-{name.lower()}" for name in (*map(bytes.decode, names), *needs.r_packages))]
    if not specs:
        return CondaLock()
    from rattler import VirtualPackage, solve

    solving = solve(["conda-forge"], specs, platforms=["linux-64", "noarch"], virtual_packages=VirtualPackage.detect())
    with ThreadPoolExecutor(1) as thread:
        records = thread.submit(asyncio.run, solving).result()
    found = [CondaPackage(one.subdir, one.file_name, one.sha256, one.size) for one in records]
    packages = sorted((one for one in found if not is_compiler(one.package)), key=lambda one: one.package)
    return CondaLock(tuple(packages), next((one.version for one in packages if one.package == "python"), ""))
