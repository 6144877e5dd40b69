"""Chooses the seed and the clock of each step of a project, unless the user has named them (docs/adr/seeds.md).

A step gets a fresh seed and the present time whenever it really runs. A seed that outlived an edit would reuse nonces,
and would add the same noise before and after a row has changed. The exception is a start that a bundle has published
together with all inputs: `quorate.lock` keeps that, so that each copy of the project gets the published bytes from the
same inputs.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Collection, Sequence

import msgspec
from msgspec.structs import replace

from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import digest
from quorate.execute.engine import Task
from quorate.execute.native.array_elements import named_seed
from quorate.execute.native.step_chain import list_outputs, list_recorded, with_settings
from quorate.model.runs.large_files import LargeFile
from quorate.model.runs.run_settings import StepStart
from quorate.model.units import DAY_MS, DIGEST_BYTES
from quorate.publishing.lock_file import LINE_BYTES_MAX, PublishedStart
from quorate.publishing.project_record import ProjectRecord, hash_file
from quorate.publishing.project_view import is_users_file
from quorate.publishing.projects.step_results import StepInputs, StepResult, StepRun

COMMON_SEED = named_seed(0)
"""The seed in each bundle whose results depend on none, so that all copies of a project publish the same bundle."""
LOCK_NAME_CHARACTERS = 16
STEP_GAP_MS = 3000
"""A sandbox's clock begins up to two seconds late. A later step must not name a file after the same second."""
SUBMITTED_MS_MAX = 7 * DAY_MS


class StepStarts:
    """The starts for one command. With `must_be_secret`, no seed that a bundle or the lock has shown is used. A command
    that `is_forced` takes no clock from the lock."""

    def __init__(self, record: ProjectRecord, *, must_be_secret: bool, is_forced: bool) -> None:
        self._record = record
        self._must_be_secret = must_be_secret
        self._is_forced = is_forced

    def recall(self, fresh: StepStart, stored: StepResult) -> StepStart | None:
        """Return the start of the step's last result in place of the `fresh` one, or None if it must not be used."""
        is_shown = self._must_be_secret and stored.start.seed in self._record.state.public_seeds
        return None if is_shown else _prefer(stored.start, fresh)

    def choose(self, fresh: StepStart, inputs: StepInputs) -> StepStart:
        """Return the start of a step that has to run: the one that is published for its inputs, or the `fresh` one."""
        published = self._find_published(inputs.entry_name)
        if not published or published.inputs != _digest_inputs(inputs, published.read):
            return fresh
        clock_ms = 0 if self._is_forced else published.clock_ms
        known = StepStart(bytes.fromhex(published.seed) or None, clock_ms, published.readings if clock_ms else b"")
        _mark_as_public(self._record, [known])
        return _prefer(known, fresh)

    def resume(self, fresh: StepStart, task: Task) -> StepStart:
        """Return the start with which a killed command has submitted this task, so that the cluster's job is found."""
        submitted = self._record.state.submitted_starts
        workspace = with_settings(task, clock_ms=0).workspace
        given = (task.digest, task.args, task.stdin, workspace, task.local_files)
        key = digest("slurm task", msgspec.msgpack.encode(given))
        known = None if self._is_forced else submitted.get(key)
        is_recent = known is not None and fresh.clock_ms - known.clock_ms < SUBMITTED_MS_MAX
        submitted[key] = _prefer(known, fresh) if known and is_recent else fresh
        return submitted[key]

    def discard_if_misused(self, inputs: StepInputs, result: StepResult) -> str:
        """Return why the step must run again, if it had the lock's start but did something else than the published run.

        Only the run shows that a new file in a listed directory is an input too.
        """
        published = self._find_published(inputs.entry_name)
        if published is None:
            return ""
        state = self._record.state
        has_its_seed = inputs.start.seed and inputs.start.seed.hex() == published.seed
        if has_its_seed and (has_drawn_secrets(result) or not result.read.keys() <= set(published.read)):
            state.starts = {}
            return "this is not the published run, so it gets a fresh seed"
        if 0 < published.clock_ms == inputs.start.clock_ms and _digest_result(result) != published.result:
            state.starts[inputs.entry_name[:LOCK_NAME_CHARACTERS]] = replace(published, clock_ms=0)
            return "this is not the published result, so it gets the present time"
        return ""

    def _find_published(self, entry_name: str) -> PublishedStart | None:
        return None if self._must_be_secret else self._record.state.starts.get(entry_name[:LOCK_NAME_CHARACTERS])


def draw_seed() -> bytes:
    return secrets.token_bytes(DIGEST_BYTES)


def read_present_ms(earlier: Sequence[StepRun] = ()) -> int:
    """Return the time at which a step starts now. It is later than any that the `earlier` steps have seen."""
    ends_ms = (step.result.start.clock_ms + step.result.done.wall_ms + STEP_GAP_MS for step in earlier)
    return max([now_ms(), *ends_ms]) // 1000 * 1000


def _prefer(known: StepStart, fresh: StepStart) -> StepStart:
    """Return the `fresh` start with the values of the `known` one. What the user has named stays empty."""
    seed = fresh.seed and (known.seed or fresh.seed)
    return StepStart(seed, known.clock_ms or fresh.clock_ms, known.readings) if fresh.clock_ms else StepStart(seed, 0)


def with_starts(task: Task, starts: Sequence[StepStart]) -> Task:
    """Return the task with a start for each sandbox, or with one start from which the others follow."""
    later = tuple(starts[1:]) if any(start.changes for start in starts[1:]) else ()
    return with_settings(task, **starts[0].changes, later_starts=later)


def list_starts(steps: Sequence[StepRun]) -> list[StepStart]:
    return [step.result.start for step in steps]


def without_readings(step: StepRun) -> StepRun:
    """Return the step with a start from which it takes its times anew, because it will compute something else."""
    return step._replace(result=replace(step.result, start=replace(step.result.start, readings=b"")))


def has_drawn_secrets(result: StepResult) -> bool:
    return bool(list_recorded(result.done, "secret"))


def has_drawn_numbers(step: StepRun) -> bool:
    """Return whether the step was seen to draw from its seed. Only the draws of Python and R can be seen."""
    return bool(list_recorded(step.result.done, "random")) or has_drawn_secrets(step.result)


def has_used_start(step: StepRun) -> bool:
    """Return whether the step was seen to use a seed or a clock that the user has not named."""
    start = step.result.start
    return bool(
        (start.seed and has_drawn_numbers(step))
        or start.readings
        or (start.clock_ms and list_recorded(step.result.done, "clock"))
    )


def record_starts(record: ProjectRecord, steps: Sequence[StepRun], *, are_published: bool) -> None:
    """Replace the lock's starts of these steps after a bundle was written, which has their own starts or does not."""
    names = {step.name for step in steps}
    state = record.state
    state.starts = {name: published for name, published in state.starts.items() if published.step not in names}
    if not are_published:
        return
    _mark_as_public(record, list_starts(steps))
    outputs: dict[str, bytes | LargeFile] = {}
    for step in steps:
        start = step.result.start
        if start.changes and not has_drawn_secrets(step.result):  # Whoever clones the project must get their own keys.
            read = sorted(step.result.read)
            inputs = _digest_inputs(StepInputs(step.task, outputs), read)
            seed = (start.seed or b"").hex()
            result = _digest_result(step.result)
            published = PublishedStart(step.name, seed, start.clock_ms, inputs, result, read, start.readings)
            if len(msgspec.json.encode(published)) < LINE_BYTES_MAX // 2:
                state.starts[step.entry_name[:LOCK_NAME_CHARACTERS]] = published
        outputs |= step.outputs


def _mark_as_public(record: ProjectRecord, starts: Sequence[StepStart]) -> None:
    seeds = [start.seed for start in starts if start.seed]
    record.state.public_seeds = list(dict.fromkeys([*record.state.public_seeds, *seeds]))
    record.save()


def _digest_result(result: StepResult) -> str:
    return digest("step key", msgspec.msgpack.encode((result.done.output, list_outputs(result.done)))).hex()


def _digest_inputs(inputs: StepInputs, read: Collection[str]) -> str:
    """Return a digest of a step's packages, variables and `read` files, which is the same in each copy."""
    task = inputs.task
    paths = sorted({*read, *(path for path in inputs.tree.files if not is_users_file(path))})
    files = [(path, _hash_content(inputs, path)) for path in paths]
    given = (task.digest, task.stdin, task.workspace.environment, files)
    return digest("step key", msgspec.msgpack.encode(given)).hex()


def _hash_content(inputs: StepInputs, path: str) -> bytes | None:
    content = inputs.tree.files.get(path)
    if content is None:
        return None
    if isinstance(output := inputs.outputs.get(path), LargeFile):  # the file may have been moved since the step ran
        return output.sha256
    return hashlib.sha256(content).digest() if isinstance(content, bytes) else hash_file(content.source)
