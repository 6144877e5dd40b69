"""Decides which of the channels that an environment file names a job needs."""

from __future__ import annotations

from collections.abc import Callable

from quorate.environments.conda.channel import CondaForge
from quorate.environments.conda.environment_files import CONDA_FORGE
from quorate.environments.conda.question import NamedChannels, UnusableChannel
from quorate.files.file_formatting import some


def open_channels(named: NamedChannels, note: Callable[[str], None]) -> CondaForge:
    """Return the channels from which conda may take a package. Raise UnusableChannel if a job cannot use one.

    conda prefers any version of an earlier channel. So a channel after conda-forge is needed only for a package that
    is bound to it, or that the earlier channels lack. One before conda-forge may have a namesake of any package.
    """
    channels = CondaForge(note)
    for place, name in enumerate(named.order):
        if name == CONDA_FORGE:
            continue
        needed = [package for package, channel in named.bound.items() if channel == name]
        if CONDA_FORGE in named.order[:place]:
            unbound = [one for one in named.listed if one.name not in named.bound]
            needed += [one.shown for one in unbound if not channels.has_build(one)]
            if not needed:
                continue
        cause = f"a job cannot use the channel {name[:40]}"
        if needed:
            fix = "list what PyPI has of that under `pip:`"
            raise UnusableChannel(f"{cause}, from which conda would take {some(needed)}", named.source, fix)
        fix = "list conda-forge first if you need nothing from there"
        raise UnusableChannel(f"{cause}, whose packages conda would prefer to those of conda-forge", named.source, fix)
    return channels
