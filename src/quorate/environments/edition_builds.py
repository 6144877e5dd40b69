"""Builds the source packages of a lock again, for a job that runs in an earlier native edition."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from quorate.environments.failed_builds import build_unless_failed
from quorate.execute.native.editions import Edition
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.package_builds import BuildFailed, BuildNote, BuildRecipe
from quorate.execute.native.store import NativeStore
from quorate.execute.waiting import run_blocking
from quorate.model.locks.source_lock import PackageBuild, SourceLock, select_for_build


def rebuild_lock(lock: SourceLock, edition: Edition, note: Callable[[str], None]) -> SourceLock:
    """Return the lock with the same sources, and with the results that `edition` gives. Raises a QuorateError.

    Renaming the edition would not do: its builds may give other bytes, and each provider would then refuse the job.
    """
    try:
        builds = run_blocking(_build_in_order(lock, edition, note))
    except BuildFailed as error:
        message = f"the job needs the runtime of release {edition.release}, in which {error.message}"
        raise BuildFailed(message, field=error.field, fix=error.advice) from None
    return replace(lock, edition=edition.entry(), builds=builds)


async def _build_in_order(lock: SourceLock, edition: Edition, note: Callable[[str], None]) -> tuple[PackageBuild, ...]:
    engine = NativeScripts(NativeStore(), 1)
    packages = [*lock.conda, *lock.tools]
    builds = []
    try:
        for build in lock.builds:
            recipe = BuildRecipe(edition.entry(), build.source, select_for_build(packages, build.needs, build.wheels))
            if not recipe.find_result(engine.store.files):
                note(BuildNote(f"building {build.source.package} for the runtime of release {edition.release}, once"))
            result = await build_unless_failed(engine.make_builder(), recipe)
            packages.append(result)
            builds.append(replace(build, sha256=result.sha256, size_bytes=result.size_bytes))
    finally:
        await engine.close()
    return tuple(builds)
