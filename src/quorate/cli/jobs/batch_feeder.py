"""Feeds a batch to the network until it is over: `python -m quorate.cli.jobs.batch_feeder DIRECTORY LOCK`.

The process waits out everything that may pass, such as a node that is down or a full disk. Any other error stops the
batch, and is stored for `quorate status`. A small parent process starts the work again if it is killed. Windows cannot
fork that parent, so there the next command that looks at the batch does it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from quorate import errors
from quorate.client.batches import batch_process, old_copies
from quorate.client.batches.records import Batch, BatchKind, BatchOrder
from quorate.files.operating_system import IS_WINDOWS

if TYPE_CHECKING:
    from quorate.cli.options.job_options import JobOptions
    from quorate.client.each.file_drafts import FileDrafts
    from quorate.client.each.run_work import RunWork

RETRY_S = 2
PASSING_ERRORS = (errors.WorldError, errors.UnknownJob, errors.TooFast)
"""A node that was restored from a backup no longer knows some jobs, and their runs are submitted again."""


def _enter_directory(order: BatchOrder) -> None:
    from quorate.client.each.file_drafts import SUBMIT_AGAIN

    try:
        os.chdir(order.directory)
    except OSError as error:
        raise errors.UnreadableFile(f"{error.filename}: {error.strerror}", field="each", fix=SUBMIT_AGAIN) from None


def _redraft(batch: Batch, order: BatchOrder) -> FileDrafts:
    """Return the drafts that were submitted, which refuse any run that has changed since. Raises a UserError."""
    from quorate.cli.jobs.each_run import draft_each
    from quorate.cli.options.job_options import JobOptions
    from quorate.client.each.file_drafts import describe_stored_runs

    runs = batch.list_runs()
    _enter_directory(order)
    each_runs = describe_stored_runs(batch)
    options = msgspec.convert(order.options, JobOptions, dec_hook=lambda _, value: Path(value))
    if order.image:  # the user has agreed to send this digest, whatever its tag names now
        options = dataclasses.replace(options, container=f"docker://{order.image.reference}", share_private_image=True)
    # The user has agreed to the files that are sent, and the stored digests show that they are still the same.
    draft = partial(draft_each, each_runs, order.words, folder=Path(order.results), here=False, stored=order)
    names = [run.digest for run in runs]
    # A container was unchecked by default, and its runs may not be repeatable.
    was_unchecked = order.is_of_earlier_release and order.proof.replicas == 1 and not options.proof
    if options.container and was_unchecked:
        options = dataclasses.replace(options, proof=order.proof.method)
        draft = partial(_name_as_default, draft, names)
    if options.container and order.is_of_earlier_release:
        direct = dataclasses.replace(options, entrypoint="")
        with contextlib.suppress(errors.UserError):  # the arguments name no program, so the entry point got them
            options = direct if draft(direct).has_any_name(names) else options
    drafts = draft(options)
    drafts.expect(names, order.settings, partial(_identify_with_public_index, partial(draft, options)))
    return drafts


def _name_as_default(draft: Callable[[JobOptions], FileDrafts], names: list[str], options: JobOptions) -> FileDrafts:
    """Return the drafts with the identity that they had when the proof in their `options` was the default."""
    drafts = draft(options)
    if not drafts.has_any_name(names):
        drafts.identity = drafts.identify(dataclasses.replace(drafts.template, usual_proof=drafts.template.proof))
    return drafts


def _identify_with_public_index(draft: Callable[[], FileDrafts]) -> bytes:
    """Return the identity of a batch that 0.8.0 stored, in which no package of the default index was sealed.

    These drafts only name the runs, and are never submitted. Returns b"" if there are none.
    """
    from quorate.environments.projects.public_packages import VARIABLE, read_public_words
    from quorate.environments.wheels.uv import Uv

    indexes = [address for kind, address in Uv(Path.cwd()).list_machine_sources() if kind == "--index-url"]
    declared = read_public_words()
    os.environ[VARIABLE] = " ".join((*declared, *indexes))  # no other thread of this process drafts
    try:
        return draft().identity
    except errors.UserError:
        return b""
    finally:
        os.environ[VARIABLE] = " ".join(declared)


@contextlib.contextmanager
def _open_work(batch: Batch, redraft: Callable[[], FileDrafts]) -> Iterator[RunWork]:
    """Yield the work for the batch's kind. Its imports are slow, and only the process that works needs them."""
    from quorate.client.chains.chain_runs import ChainDrafts, ChainWork
    from quorate.client.each.call_runs import CallWork
    from quorate.client.each.file_results import open_results
    from quorate.client.each.run_work import RunEndings, RunWork

    order = batch.read_order()
    if order.kind is BatchKind.CALLS:
        yield CallWork(batch)
        return
    if order.kind is BatchKind.JOB:
        yield RunWork(old_copies.SingleDraft(batch), RunEndings())
        if batch.read_progress().is_over:
            old_copies.release_inputs(batch)
        return
    if order.kind is BatchKind.CHAIN:
        yield ChainWork(ChainDrafts(batch, redraft), RunEndings(), batch)
        return
    # `result` prints this directory even if no run writes anything. Saving a result reports any error.
    with contextlib.suppress(OSError):
        Path(order.results).mkdir(parents=True, exist_ok=True)
    _enter_directory(order)
    out = Path(order.out) if order.out else None
    if order.checkpoint_exit_code:  # a chain that has begun needs none of the user's files, so they are read later
        chains = ChainDrafts(batch, redraft)
        with open_results(chains, out) as results:
            if chains.code:  # earlier releases did not store it
                results.move_outdated()
            yield ChainWork(chains, results, batch)
    else:
        with open_results(redraft(), out) as results:
            results.move_outdated()
            if order.confirm:
                results.settle_provisional({run.job for run in batch.list_runs(("done", "failed"))})
            yield RunWork(redraft(), results)


def _feed(batch: Batch) -> None:
    from quorate.client.blocking import connect
    from quorate.client.each.batch_runs import feed_batch

    redraft = cache(lambda: _redraft(batch, batch.read_order()))
    while batch_process.is_wanted(batch):
        try:
            if not old_copies.convert(batch):
                _pause(batch, "the copies that an earlier release has started")
                continue
            with _open_work(batch, redraft) as work, connect() as compute:
                feed_batch(compute, batch, work, partial(batch_process.is_wanted, batch))
            return
        except errors.DiskFull as error:  # its fix is for a command that has ended
            _pause(batch, f"free disk space: {error.message}")
        except PASSING_ERRORS as error:
            _pause(batch, f"this problem to pass: {error}")
        except OSError as error:
            if error.errno not in errors.DISK_FULL_CODES:
                raise
            _pause(batch, f"free disk space: {error}")


def _pause(batch: Batch, waits_for: str) -> None:
    with contextlib.suppress(errors.WorldError):  # the disk may be full
        batch.update_activity(state="running", waits_for=waits_for)
    time.sleep(RETRY_S)


def _work(batch: Batch) -> None:
    try:
        _feed(batch)
    except errors.QuorateError as error:
        batch_process.record_stop(batch, error)
    except Exception:  # otherwise every `quorate status` would start a feeder that fails in the same way
        traceback.print_exc()
        fix = f"submit the batch again, and report the end of {batch.folder / batch_process.LOG_FILE}"
        internal = errors.QuorateError("the background process had an internal error", fix=fix)
        batch_process.record_stop(batch, internal)


def main(folder: Path, lock: int) -> None:
    if IS_WINDOWS:
        _work(Batch(folder))
        return
    os.set_inheritable(lock, False)
    while worker := os.fork():
        status = os.waitpid(worker, 0)[1]
        if not os.WIFSIGNALED(status) or os.WTERMSIG(status) == signal.SIGTERM:  # SIGTERM asks for a stop
            return
        time.sleep(RETRY_S)
    _work(Batch(folder))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
