"""Reads the copies of a job without an accepted result. If its members disagreed, compares two of their results, and
reports the difference and a fix. If they ran out of time, returns what one of them has left."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import chain
from typing import NamedTuple

from quorate.client.results.array_elements import Element, elements_of
from quorate.client.results.result import FetchBlob, read_array, read_array_log, read_log, read_output, read_unchecked
from quorate.client.results.result_diff import (
    PATH_CHARACTERS,
    LikelyCause,
    RunDifference,
    byte_differences,
    run_differences,
)
from quorate.client.results.run_entries import is_stopped
from quorate.client.results.unchecked import Unchecked
from quorate.client.results.vote_advice import compare_files, hash_files, suggest_patterns
from quorate.errors import Fix, NoNetwork, Options, QuorateError
from quorate.execute.kinds import kind_of
from quorate.files.file_formatting import some
from quorate.guest.calling import RAISED, RETURNED
from quorate.guest.chunks import ENDS
from quorate.model.agreement import Agreement
from quorate.model.claim import Opening, Vote
from quorate.model.job import Job, JobCore
from quorate.model.outcome import Delivered, Outcome, Receipt
from quorate.model.runs.trap import LATE
from quorate.model.serialization.codec import decode
from quorate.model.units import JobId, MicroCredits
from quorate.privacy.tier import JobKeys
from quorate.verify.split_votes import list_split_voters

AGAIN = "run it again"
RESULTS_MAX = 5
CURES: dict[LikelyCause, str | Fix] = {
    "order": "sort before writing",
    "digits": "round before writing",
    "time": "keep times out of files, output and log",
    "address": "write the object's value instead",
    "binary": "sort its rows and round its numbers before writing",
    "memory": Fix("increase ", Options("memory_mib")),
    "fuel": Fix("increase ", Options("hours")),
    "unknown": "keep threads, clocks and unseeded random numbers out of the result",
}


class _VotedRuns(NamedTuple):
    elements: tuple[Element, ...]
    logs: tuple[bytes, ...]


async def explain_split(receipt: Receipt, keys: JobKeys | None, fetch: FetchBlob) -> tuple[str, str]:
    """Return the cause of a split vote and a fix, from the two commonest results that match their members' claims.
    The files that differ, and those that `--vote-on` could name, are found among the `RESULTS_MAX` commonest."""
    core = decode(receipt.job.body, Job).core
    terms = decode(receipt.agreement.body, Agreement)
    rounds = (list_split_voters(terms, record.openings) for record in reversed(receipt.rounds))
    voters: list[Opening] = next(filter(None, rounds), [])
    counts = Counter(voter.body.vote for voter in voters)
    opened: dict[Vote, _VotedRuns] = {}
    for voter in sorted(voters, key=lambda voter: -counts[voter.body.vote]):
        if len(opened) < (2 if core.is_array else RESULTS_MAX) and voter.body.vote not in opened:
            try:
                opened[voter.body.vote] = await _read_runs(_assume_outcome(terms.job, voter), core, keys, fetch)
            except NoNetwork:
                raise
            except QuorateError:
                continue
    if len(opened) < 2:
        return (
            "the differing results cannot be compared, because fewer than two that match their claims are available",
            AGAIN,
        )
    one, other, *_ = opened.values()
    if (found := next(_differences(one, other), None)) is None:
        return "the results are equal, but one provider claimed something else about its run", AGAIN
    fix = Fix.join(", or ", _fixes(found.cause, core))
    if any(run.files.keys() & {RETURNED, RAISED, ENDS} for run in one.elements + other.elements):
        return found.said, str(fix)  # the job is a call of a Python function
    if core.is_array:
        return found.said, fix.for_command_line()
    runs = [voted.elements[0] for voted in opened.values()]
    equal, differing = compare_files([hash_files(run) for run in runs])
    names = some([name[-PATH_CHARACTERS:] for name in differing])
    is_named = len(differing) == 1 and names in found.said
    cause = found.said + (f"; the files that differ: {names}" if differing and not is_named else "")
    ends_alike = len({(run.status, run.exit_code, run.record) for run in runs}) == 1
    if ends_alike and kind_of(core.program).allows_named_votes and (patterns := suggest_patterns(equal, differing)):
        fix = Fix("vote only on files that agreed, with ", Options(vote_on=patterns), "; or ", fix)
    return cause, fix.for_command_line()


async def read_timed_out(receipt: Receipt, keys: JobKeys | None, fetch: FetchBlob) -> Unchecked | None:
    """Return what the first member with a readable copy had when it stopped the run at its time limit."""
    job = decode(receipt.agreement.body, Agreement).job
    for opening in receipt.rounds[-1].openings if receipt.rounds else ():
        if opening.body.vote.status in LATE and opening.body.log_bytes:
            found = await read_unchecked(_assume_outcome(job, opening), keys, fetch, (), is_unfinished=True)
            if not found.is_missing:
                return found
    return None


def _assume_outcome(job: JobId, voter: Opening) -> Outcome:
    """Return the outcome as if this vote had won, so that its copy is checked like an accepted result."""
    return Outcome(
        job=job,
        agreement=voter.agreement,
        ending="rejected",
        vote=voter.body.vote,
        delivered=(Delivered(voter.member, voter.body.result_digest, voter.body.log_digest),),
        evidence=(),
        paid_micro=MicroCredits(0),
        settlement=b"",
    )


async def _read_runs(outcome: Outcome, core: JobCore, keys: JobKeys | None, fetch: FetchBlob) -> _VotedRuns:
    if core.is_array:
        array = await read_array(outcome, keys, fetch, core.elements)
        return _VotedRuns(elements_of(array), await read_array_log(outcome, keys, fetch, core.elements))
    output = await read_output(outcome, keys, fetch)
    elements = elements_of(output)
    if output.vote_on or is_stopped(elements[0]):  # the log had no part in this vote
        return _VotedRuns(elements, (b"",))
    return _VotedRuns(elements, ((await read_log(outcome, keys, fetch)).stderr,))


def _differences(one: _VotedRuns, other: _VotedRuns) -> Iterator[RunDifference]:
    for place, runs in enumerate(zip(one.elements, other.elements, strict=True)):
        where = f"in element {place}, " if len(one.elements) > 1 else ""
        for found in chain(run_differences(*runs), byte_differences("the log", one.logs[place], other.logs[place])):
            yield found._replace(said=where + found.said)


def _fixes(cause: LikelyCause, core: JobCore) -> Iterator[str | Options | Fix]:
    """Yield the fixes for a cause, except options that the job has or cannot have. `MAKERS` are processor vendors."""
    yield CURES[cause]
    if cause in ("order", "digits", "binary", "unknown") and core.resources.cpu_cores > 1:
        yield Options(cores=1)
    if cause in ("digits", "binary", "unknown") and kind_of(core.program).has_wheels:
        from quorate.execute.native.editions import MAKERS

        if not core.program.entry.endswith(MAKERS):
            yield Options(same_processor=True)
    if kind_of(core.program).runs_image:
        yield Fix("have one provider run it unchecked with ", Options(proof="trust"))
