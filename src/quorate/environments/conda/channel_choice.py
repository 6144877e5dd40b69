"""Selects the conda channels that a job needs, among those that an environment file names."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import get_args

from quorate.environments.conda.channel import CondaForge
from quorate.environments.conda.omitted_bounds import ARCHIVE_ERRORS, DOWNLOADS_AT_ONCE
from quorate.environments.conda.question import NamedChannels, UnusableChannel
from quorate.execute.native.conda_unpack import read_file
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import for_each
from quorate.execute.packages.conda import BIOCONDA_FIX, BIOCONDA_IS_OFF, locate_channel
from quorate.execute.waiting import run_blocking
from quorate.files.file_formatting import some
from quorate.model.locks.environment_lock import BIOCONDA, CONDA_FORGE, CondaChannel, CondaPackage

_INSTALL_SCRIPT = r"(\./)?bin/\.[^/]+-(pre|post)-link\.sh"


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
        if name == BIOCONDA:
            if not locate_channel(BIOCONDA):
                cause = f"conda may take {some(needed) or 'any package'} from bioconda, but {BIOCONDA_IS_OFF}"
                raise UnusableChannel(cause, named.source, BIOCONDA_FIX)
            channels = CondaForge(note, sorted(get_args(CondaChannel), key=named.order.index), named.bound)
            continue
        cause = f"a job cannot use the channel {name[:40]}"
        if needed:
            fix = "list what PyPI has of that under `pip:`"
            raise UnusableChannel(f"{cause}, from which conda would take {some(needed)}", named.source, fix)
        fix = "list conda-forge first if you need nothing from there"
        raise UnusableChannel(f"{cause}, whose packages conda would prefer to those of conda-forge", named.source, fix)
    return channels


def require_installable(packages: Sequence[CondaPackage], source: str) -> None:
    """Raise UnusableChannel if a package of bioconda would not work in a job as it does after conda has installed it.

    Only its file shows whether a package has an install script. Many of bioconda's download the package's content.
    """
    packages = [one for one in packages if one.is_bioconda]
    # A job builds the Bioconductor packages that its code loads, and those would silently replace these.
    if names := [one.package for one in packages if one.package.startswith("bioconductor-")]:
        cause = f"a job builds Bioconductor's packages from their sources, and cannot take {some(names)} from bioconda"
        raise UnusableChannel(cause, source, "remove them from the file")
    files = NativeStore().files
    scripted = []

    async def inspect(package: CondaPackage) -> None:
        path = await files.fetch(package)
        with suppress(*ARCHIVE_ERRORS):  # preparing the job reports a damaged package
            if read_file(os.fspath(path), _INSTALL_SCRIPT, 1):
                scripted.append(package.package)

    run_blocking(for_each(packages, inspect, DOWNLOADS_AT_ONCE))
    if scripted:
        cause = f"a job runs no install scripts, but bioconda has one for {some(sorted(scripted))}"
        raise UnusableChannel(cause, source, "remove that package and those that need it from the file")
