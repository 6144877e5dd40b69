"""Caches failed package builds, so that a job that can run without the package does not retry the build each time."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from quorate.environments.stored_json import store_json
from quorate.execute.native.package_builds import BuildFailed, BuildRecipe, PackageBuilder
from quorate.files.user_cache import cache_folder
from quorate.model.locks.environment_lock import CondaPackage


def has_failed(recipe: BuildRecipe) -> bool:
    return _locate_failure(recipe).exists()


async def build_unless_failed(builder: PackageBuilder, recipe: BuildRecipe) -> CondaPackage:
    """Return the built package. Raises BuildFailed, without building if the same recipe has failed before."""
    with suppress(OSError, msgspec.MsgspecError):
        message, fix = msgspec.json.decode(_locate_failure(recipe).read_bytes(), type=tuple[str, str])
        again = f"this failure is remembered, so to try the same build again, delete {_locate_failure(recipe).parent}"
        raise BuildFailed(message, field="packages", fix=f"{fix}; {again}")
    try:
        return await builder.build(recipe)
    except BuildFailed as error:
        if error.is_final:
            store_json(_locate_failure(recipe), (error.message, error.fix))
        raise


def _locate_failure(recipe: BuildRecipe) -> Path:
    return cache_folder() / "locks" / "failed" / f"{recipe.entry_name}.json"
