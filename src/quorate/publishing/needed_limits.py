"""Chooses the limits that a recipe records, and checks them against the machine of a rerun.

The first run may use the author's whole machine. The recipe records only what that run needed, so that a smaller
machine can repeat it. Amounts are rounded coarsely, so that two runs of one script nearly always get the same limits.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from quorate.bundle.format import Recipe, RecipeLimits, RunOutcome
from quorate.client.draft import Draft
from quorate.client.local.local_run import RanHere
from quorate.client.local.machine_limits import machine_memory_bytes
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import list_contents, measure_content
from quorate.errors import ContradictoryOptions, DiskFull, UnsupportedMachine
from quorate.files.file_formatting import file_size
from quorate.files.free_space import find_nearest_folder, measure_free_bytes
from quorate.model.job import JobLimits
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX
from quorate.model.units import MIB

SPACE_MARGIN = 1.25
TIME_MARGIN = 4
"""Another machine may be much slower, and a generous time limit prevents nobody from rerunning."""


def choose_limits(usual: RecipeLimits, offered: JobLimits, ran: RanHere, elapsed_ms: int) -> RecipeLimits:
    """Return the limits to record in the recipe, after a run under the `offered` limits.

    Each limit keeps its `usual` value if that was enough. A limit that the user set is the same in both, and so does
    not change.
    """
    needed = {
        # Providers keep the files that a script writes in memory, and they must be able to repeat the run too.
        "memory_bytes": (ran.memory_peak_bytes + ran.disk_peak_bytes) * SPACE_MARGIN,
        "output_bytes": _measure_result(ran.elements[0]) * SPACE_MARGIN,
        "run_ms": elapsed_ms * TIME_MARGIN,
        "fuel": ran.fuel_used * TIME_MARGIN,
    }
    raised = {
        name: min(getattr(offered, name), round_up(int(amount)))
        for name, amount in needed.items()
        if amount > getattr(usual, name)
    }
    return msgspec.structs.replace(usual, **raised)


def lower_output_limit(limits: RecipeLimits, result: Element) -> RecipeLimits:
    """Return the limits with the output limit lowered to what the result needs.

    The output limit of a job on a network may be all that its providers can store. Its script cannot see that limit, so
    lowering it is safe. The memory limit must stay, because the job's receipt names it.
    """
    needed_bytes = round_up(max(INLINE_TOTAL_BYTES_MAX, int(_measure_result(result) * SPACE_MARGIN)))
    return msgspec.structs.replace(limits, output_bytes=min(limits.output_bytes, needed_bytes))


def _measure_result(result: Element) -> int:
    files_bytes = sum(len(path.encode()) + measure_content(one) for path, one in list_contents(result.files).items())
    return len(result.written) + len(result.record) + files_bytes


def round_up(amount: int) -> int:
    """Round up to a number of the series 2, 3, 4, 6, 8, 12 and so on."""
    power = 1 << (amount - 1).bit_length()
    return power * 3 // 4 if amount <= power * 3 // 4 else power


def check_memory(recipe: Recipe, outcome: RunOutcome, *, may_try: bool) -> str:
    """Raise UnsupportedMachine if this machine has less memory than the recipe asks for.

    With `may_try`, return a warning instead. Return "" if the memory is enough. Large results do not count, because
    this machine writes them to its disk.
    """
    needed_bytes = recipe.limits.memory_bytes
    own_bytes = machine_memory_bytes()
    if needed_bytes - _measure_large_results(outcome) * SPACE_MARGIN <= own_bytes:
        return ""
    message = (
        f"the recipe asks for {needed_bytes // MIB:,} MiB of memory, and this machine offers {own_bytes // MIB:,} MiB"
    )
    if may_try:
        return f"{message}; the run fails if it really needs more than that"
    fix = "use a larger machine or --network, or try it here with --allow less-memory (the amount includes a margin)"
    raise UnsupportedMachine(f"nothing was run, because {message}", field="memory", fix=fix)


async def require_room_on_providers(recipe: Recipe, outcome: RunOutcome, fit: Callable[[], Awaitable[Draft]]) -> None:
    """Raise ContradictoryOptions if the large results exceed the memory limit, and the providers would keep them in
    memory. `fit` returns the job's draft, fitted to the network's offers."""
    size_bytes = _measure_large_results(outcome)
    if size_bytes >= recipe.limits.memory_bytes and not (await fit()).scratch_bytes:
        message = f"nothing was run, because providers would count {file_size(size_bytes)} of results as memory"
        limit = f"{recipe.limits.memory_bytes // MIB:,} MiB in this bundle"
        raise ContradictoryOptions(message, field="network", limit=limit, fix="rerun it without --network")


def _measure_large_results(outcome: RunOutcome) -> int:
    return sum(file.size_bytes or 0 for file in outcome.files if file.beside)


def require_space_for_results(outcome: RunOutcome, destination: Path | None) -> None:
    """Raise DiskFull if the large results do not fit on disk. A run writes them even if they are only compared."""
    needed_bytes = _measure_large_results(outcome)
    folder = find_nearest_folder(destination)
    if needed_bytes and needed_bytes > (free_bytes := measure_free_bytes(folder)):
        message = f"nothing was run, because the results need {file_size(needed_bytes)}"
        fix = "free some space, or pass a directory on another disk with --out"
        raise DiskFull(message, field="out", limit=f"{file_size(free_bytes)} free in {folder}", fix=fix)
