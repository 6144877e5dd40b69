"""Parses `--seeds` and `--each`. Files in ELEMENTS_FOLDER are results of such runs, so `--each` skips them."""

from __future__ import annotations

import re

from quorate.client.batches.sweeps import RUNS_MAX
from quorate.errors import ContradictoryOptions, InvalidField, UnreadableFile
from quorate.files.operating_system import relative_path
from quorate.model.runs.step_array import ELEMENTS_FOLDER, ELEMENTS_MAX, StepArray
from quorate.scripts.excluded_files import match_files


def parse_array(seeds: str, each: str, seed: int | None) -> StepArray | None:
    """Return the array of runs that --seeds or --each describes, or None if neither is given."""
    if seeds and (each or seed):
        message = f"--seeds cannot be used with {'--each' if each else '--seed'}"
        raise ContradictoryOptions(message, field="seeds", fix="pass only one of them")
    if seeds:
        return StepArray(
            seeds=tuple(number for part in seeds.split(",") for number in _parse_range(part, ELEMENTS_MAX))
        )
    if not each:
        return None
    names = sorted(map(relative_path, match_files(each)))
    if not (names := [name for name in names if not name.startswith(f"{ELEMENTS_FOLDER}/")]):
        raise UnreadableFile(f"no file matches {each}", field="each", fix="pass a pattern in quotes: 'data/*.csv'")
    return StepArray(inputs=tuple(names))


def parse_batch_seeds(text: str) -> list[int]:
    """Return the seeds of a batch, which may be many more than those of an array. Raises InvalidField."""
    ranges = [_parse_range(part, RUNS_MAX) for part in text.split(",")]
    if (count := sum(map(len, ranges))) > RUNS_MAX:
        raise InvalidField(f"{count:,} seeds are too many", field="seeds", limit=f"{RUNS_MAX:,}", fix="pass fewer")
    seeds = [seed for numbers in ranges for seed in numbers]
    if len(set(seeds)) < len(seeds):
        raise InvalidField("the ranges overlap", field="seeds", fix="name each seed once")
    return seeds


def _parse_range(text: str, count_max: int) -> range:
    found = re.fullmatch(r" *([0-9]{1,15}) *(?:- *([0-9]{1,15}) *)?", text)
    numbers = range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)
    if not 1 <= len(numbers) <= count_max:
        limit = f"1 to {count_max:,} seeds"
        fix = "write it like 1-200 or 3,7,10-12"
        raise InvalidField(f"{text[:40]!r} is not a usable range", field="seeds", limit=limit, fix=fix)
    return numbers
