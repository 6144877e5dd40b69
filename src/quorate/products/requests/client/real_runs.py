"""Runs a request in the jail: first on its mock data, and then on the real tables with a secret seed."""

from __future__ import annotations

import contextlib
import secrets
import shutil
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.bundle.format import RecipeLimits
from quorate.bundle.large_folder import StampedFile
from quorate.client.draft import Draft
from quorate.client.local.local_result_folder import PrivateFolder
from quorate.client.local.local_run import arun_here, require_providers_sandbox
from quorate.client.local.machine_limits import find_machine_caps
from quorate.client.records.draft_origin import Origin
from quorate.client.records.network_attempts import describe_attempts
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import FileContent, hash_content, list_contents, measure_content
from quorate.client.wall_clock import now_ms
from quorate.errors import AboveCap, JobFailed, PolicyRefused, RerunDiffers, RunTimeout
from quorate.files.file_formatting import printable
from quorate.files.private import make_private_folder
from quorate.model.runs.large_files import select_large_paths
from quorate.model.units import MIB, Millis
from quorate.products.requests.client.admission import stamp_real_tables
from quorate.products.requests.client.held_runs import (
    HeldFacts,
    HeldOutput,
    HeldRun,
    commit_held_run,
    draft_held_run,
    find_held_folder,
    write_outputs,
)
from quorate.products.requests.client.published import OwnDescription
from quorate.products.requests.client.request_files import OpenedRequest
from quorate.products.requests.rules.documents import LOG_NAME, STDOUT_NAME, name_output
from quorate.publishing.differences import find_differences
from quorate.publishing.packages import prepare_packages, prepare_runtime
from quorate.publishing.recipe_runs import RecipeRun, draft_run, require_known_edition
from quorate.publishing.reruns.checkouts import find_job_path

SEED_BYTES = 32
SALT_BYTES = 32


class RealResult(NamedTuple):
    """The result of a real run. `failure` is the reason if it failed. `contents` has all outputs and the log."""

    failure: str
    contents: dict[str, FileContent]


async def prepare_request(request: OpenedRequest, note: Callable[[str], None]) -> None:
    """Install the runtime, and download the pinned packages from this machine's own index and from conda-forge."""
    require_known_edition(request.bundle.recipe, request.report.signers)
    await prepare_runtime(request.bundle.recipe, None, note)
    await prepare_packages(request.read_run(), None, note)


def choose_owner_limits(request: OpenedRequest, memory_bytes: int | None, run_ms: int) -> RecipeLimits:
    """Return the limits for the run on real data. Limits that the owner does not set are the machine's capacity."""
    asked = request.bundle.recipe.limits
    caps = find_machine_caps(draft_run(request.read_run()), find_held_folder())
    memory_bytes = memory_bytes or caps.memory_bytes
    if asked.memory_bytes > memory_bytes:
        message = (
            f"nothing was run, because the run on the mock data asks for {asked.memory_bytes // MIB:,} MiB of memory"
        )
        raise AboveCap(message, field="memory-mib", limit=f"{memory_bytes // MIB:,} MiB", fix="raise --memory-mib")
    return RecipeLimits(memory_bytes, asked.cores, 0, caps.output_bytes, run_ms, caps.fuel)


def describe_downloads(result: Element) -> str:
    """Return how a run has tried to reach the network, as in "tried to reach URL", or an empty string."""
    attempts = RunRecord(Origin(folder=b"", sent=(), read_ns=0), [result]).unreached()
    return printable(describe_attempts(attempts)) if attempts else ""


def refuse_downloads(result: Element) -> None:
    """Raise PolicyRefused if a run on mock data has tried to reach the network."""
    if attempts := describe_downloads(result):
        fix = "a request may not download, so read the owner's table from its path, and send other data with --file"
        raise PolicyRefused(f"the script {attempts}", field="request", fix=fix)


async def confirm_mock(request: OpenedRequest, limits: RecipeLimits) -> None:
    """Rerun the request on its mock data, and raise RerunDiffers unless the outputs equal the signed ones."""
    run = request.read_run()
    # A script can observe its memory limit, so the limit must be the same as in the analyst's run.
    limits = msgspec.structs.replace(limits, memory_bytes=run.recipe.limits.memory_bytes)
    signed = Element(0, "success", 0, request.read_mock_outputs()[STDOUT_NAME], request.bundle.read_outputs())
    with contextlib.closing(await arun_here(_draft_with_limits(run, limits), destination=find_held_folder())) as ran:
        refuse_downloads(ran.elements[0])
        if difference := next(find_differences(signed, ran.elements[0]), None):
            message = printable(f"nothing was run on the real data, because on the mock data {difference.summary}")
            raise RerunDiffers(message, field="request", fix="ask the analyst for a new request")


@contextlib.asynccontextmanager
async def run_on_tables(
    request: OpenedRequest, tables: Mapping[str, StampedFile], seed: str, limits: RecipeLimits, scratch: Path
) -> AsyncIterator[RealResult]:
    """Run a request with the real `tables` (keyed by their paths in the description) instead of the mocks.

    The run writes only below the private directory `scratch`. Its large outputs are readable until the block ends.
    """
    run = request.read_run().with_seed(int(seed, 16))
    real = {find_job_path(run.recipe, path): file for path, file in tables.items()}
    sizes = {path: len(content) for path, content in run.files.items()}
    selected = select_large_paths(sizes | {path: file.size_bytes for path, file in real.items()})
    large = {path: real[path] for path in selected if path in real}
    files = {path: content for path, content in run.files.items() if path not in real}
    files |= {path: b"".join(file.read_blocks()) for path, file in real.items() if path not in large}
    run = replace(run, files=files, large=large)
    with contextlib.ExitStack() as stack:
        make_private_folder(work := scratch / "work")
        stack.callback(shutil.rmtree, work, ignore_errors=True)
        try:
            ran = await arun_here(_draft_with_limits(run, limits), destination=PrivateFolder(work))
        except (RunTimeout, JobFailed) as error:
            result = RealResult(error.message, {STDOUT_NAME: b"", LOG_NAME: b""})
        else:
            stack.callback(ran.close)
            result = _read_result(ran.elements[0], ran.logs[0])
        run.require_unchanged_inputs()
        yield result


def _draft_with_limits(run: RecipeRun, limits: RecipeLimits) -> Draft:
    """Draft the run with the owner's exact time limit, which may be below the usual minimum for a rerun."""
    draft = draft_run(run.with_limits(limits))
    require_providers_sandbox(draft)
    return replace(
        draft,
        limits=msgspec.structs.replace(draft.limits, run_ms=Millis(limits.run_ms)),
        timeouts=msgspec.structs.replace(draft.timeouts, run_ms=Millis(limits.run_ms)),
    )


def _read_result(result: Element, log: bytes) -> RealResult:
    files = {name_output(path): content for path, content in list_contents(result.files).items()}
    attempts = describe_downloads(result)
    failure = result.error.message if result.error else attempts and f"the script {attempts}"
    return RealResult(failure, {STDOUT_NAME: result.written, LOG_NAME: log, **files})


async def run_and_hold(request: OpenedRequest, own: OwnDescription, limits: RecipeLimits) -> HeldRun:
    """Run an admitted request on the real data, and store its outputs for review, even if it fails."""
    seed = secrets.token_hex(SEED_BYTES)
    with draft_held_run() as draft:
        async with run_on_tables(request, stamp_real_tables(own), seed, limits, draft) as result:
            outputs = tuple(
                HeldOutput(name, hash_content(content).hex(), measure_content(content))
                for name, content in result.contents.items()
            )
            write_outputs(draft, result.contents)
        facts = HeldFacts(
            format="quorate held run 1",
            request_sha256=request.sha256,
            description_sha256=own.signed.digest,
            analyst=request.analyst,
            ran_ms=now_ms(),
            seed=seed,
            salt=secrets.token_hex(SALT_BYTES),
            limits=limits,
            failure=result.failure,
            outputs=outputs,
        )
        return commit_held_run(draft, request, facts)
