"""The labels of a job: its name, its state, and who could read what. The input of a job with `OWNERS_MEDIA` comes from
several owners, and the *proposer* submits that job."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from quorate.client.client import Client
from quorate.client.formatting.run_endings import limit_reached, more_time
from quorate.client.formatting.units import duration, money, short
from quorate.dashboard.page import Care, Headline, PageRequest, Tone, sentence
from quorate.errors import StateConflict, UnreadableFile
from quorate.model.job import JobLimits
from quorate.model.program import BYTECODE, CONTAINER, FUNCTION, NATIVE, PINNED_CONTAINER, RUNTIME
from quorate.model.responses.monitoring_views import StepView, Timeline
from quorate.model.responses.views import JobView
from quorate.model.shares.mpc_owners import OWNERS_MEDIA
from quorate.privacy.tiers import tier_in_view
from quorate.verify.methods import method_named

KEY_LATE_MS = 5_000
"""A client normally sends a job's key at once. If the key is this late, the client has probably exited."""
WENT_WRONG = {"failed": "The job failed", "timed_out": "The job timed out", "rejected": "The job was rejected"}
STEPS_OF_BUYING = ("match", "distribute", "verify", "settle")
LIMITS = {
    "out_of_fuel": "Ran out of fuel",
    "memory_limit": "Ran out of memory",
    "disk_limit": "Ran out of storage",
    "output_limit": "Wrote too much output",
}
KINDS = {
    RUNTIME: "Python script",
    NATIVE: "native script",
    CONTAINER: "container",
    PINNED_CONTAINER: "container",
    "wasm": "WebAssembly program",
    "model": "model",
    "plan": "script on shares",
}
SPOT_MARKS = {
    "": "One provider ran it, and nobody checked it",
    "right": "One provider ran it, and a second run has confirmed it",
    "wrong": "A second run has refuted it",
    "doubted": "It is in doubt: its provider has since returned a wrong result",
}


def name(client: Client, job: JobView) -> str:
    """Return the job's name: the one its sender gave it, or else a description of what it runs."""
    if given := job.name or client.name_of(job.job):
        return given
    if job.contract:
        return f"{job.entry}() of {contract_name(client, job.contract)}"
    if job.kind in (BYTECODE, FUNCTION):
        return f"{job.entry}()"
    return KINDS.get(job.kind) or f"job {short(job.job)}"


def arguments(request: PageRequest, job: JobView) -> str:
    """Return the arguments of a script that was submitted from this machine."""
    try:
        origin = request.client.origin_of(job.job)
    except UnreadableFile:  # The job's own page reports the damaged record.
        return ""
    return origin.arguments if origin else ""


def contract_name(client: Client, contract: str) -> str:
    return client.name_of(contract) or f"contract {short(contract)}"


def is_script(job: JobView) -> bool:
    return job.kind in (RUNTIME, NATIVE)


def is_overtaken(job: JobView) -> bool:
    """Return whether a contract call lost a race with another call. That is routine, and the call changes nothing."""
    return job.error == StateConflict.__name__


def waits_for_key(job: JobView) -> bool:
    return job.needs_wraps and job.elapsed_ms > KEY_LATE_MS and job.input_media != OWNERS_MEDIA


def tone(job: JobView) -> Tone:
    if not job.ended:
        return "warn" if waits_for_key(job) else "busy"
    if job.refuted_by:
        return "bad"
    if job.check in ("wrong", "doubted") or job.runs_failed:
        return "warn"
    if is_overtaken(job) or job.is_checkpoint or job.has_uncounted_runs:
        return "plain"
    return "bad" if job.state in WENT_WRONG else "good" if job.state == "completed" else "plain"


def state(job: JobView) -> str:
    if is_overtaken(job):
        return "overtaken"
    if job.refuted_by:
        return "refuted"
    if job.awaited:
        return "waiting for operators"
    if job.is_held:
        return "waiting for an earlier job"
    if job.wait and job.wait.cause == "slot":
        return "waiting for a slot"
    return job.line if job.runs_line else job.doing


def headline(job: JobView, caps: JobLimits, error: str = "") -> Headline:
    """Return the job's headline. `error` is the program's own error message. It is private, so lists omit it."""
    if job.is_checkpoint:
        return Headline(tone(job), sentence(job.doing).removesuffix("."), "Its chain goes on from its files.")
    if error and job.program_failed and job.outcome == "nonzero_exit":
        return Headline(tone(job), "The script failed" if is_script(job) else "The program failed", error)
    return Headline(tone(job), *(_describe_ended(job, caps) if job.ended else _describe_running(job)))


def care(client: Client, job: JobView) -> Care:
    summary = headline(job, client.genesis.caps.limits)
    return Care(summary.tone, name(client, job), f"{summary.sentence}. {summary.more}", f"/jobs/{job.job}")


def _describe_running(job: JobView) -> tuple[str, str]:
    since = f"It was sent {duration(job.elapsed_ms)} ago."
    if waits_for_key(job):
        return (
            "The job waits for your key",
            "The program that submitted it has not yet sent the input key to the providers.",
        )
    if job.wait_line:
        return job.wait_line[0].upper() + job.wait_line[1:], since
    if not job.round:
        return f"Starting: {job.doing}", since
    return f"Running: {job.replied} of {job.replicas} {'has' if job.replied == 1 else 'have'} responded", since


def _describe_ended(job: JobView, caps: JobLimits) -> tuple[str, str]:
    cost = f"cost {money(job.paid_micro)}" if job.settled else "is not paid yet"
    if job.state == "completed":
        alone = SPOT_MARKS[job.check] if method_named(job.proof).is_bought else "Your own node ran it"
        alone = "One provider ran it, and proved the run" if method_named(job.proof).is_proved else alone
        vote = job.vote_line if job.agreed > 1 else alone
        title = job.runs_line if job.runs_failed else "The result is ready"
        return title, f"{vote}. It took {duration(job.elapsed_ms)} and {cost}."
    if job.is_lost:
        return "The job was lost when your node was restored", f"It {cost}. Run it again."
    if job.state == "cancelled":
        return "The job was cancelled", f"It {cost}."
    if is_overtaken(job):
        return "Another call came first", f"This one changed nothing, and {cost}. Its sender may have called again."
    if reached := limit_reached(job, caps, job.outcome):
        return f"{LIMITS[job.outcome]}: increase the limit", f"The program {reached[0]}. Fix: {reached[1]}."
    if job.outcome == "proof_too_long":
        return "The run is too long for a proof", f"Only the run is paid for: it {cost}. Fix: choose the proof confirm."
    if job.outcome == "no_match":
        return "No file to vote on", f"A pattern of --vote-on matches no file that can be returned. The job {cost}."
    if job.program_failed:
        return "The program failed", f"It ended with {job.outcome.replace('_', ' ')} and {cost}."
    fix = f" Fix: {more_time(job)}." if job.error == "RunTimeout" else ""
    return WENT_WRONG[job.state], sentence(job.detail or job.error) + fix


def steps(timeline: Timeline, *, proving: bool = False) -> list[StepView]:
    """Return the job's steps for display. Unlike the node, mark "execute" as failed if the program failed."""
    job = timeline.job
    tier = tier_in_view(job.privacy)
    sent = "split into shares" if tier.is_joint else "sealed" if tier.wraps_keys else "public"
    details = {"submit": sent, "settle": f"{money(job.paid_micro)}" if job.settled else ""}
    is_here = not method_named(job.proof).is_bought
    proved = {("execute", "under_way"): "proving" if proving else "running", ("execute", "done"): "ran, and proved"}
    has_proof = method_named(job.proof).is_proved and job.outcome != "proof_too_long"
    proved = proved | {("verify", "done"): "the proof is valid"} if has_proof else {}
    return [
        replace(step, state="skipped", detail="")
        if is_here and step.name in STEPS_OF_BUYING
        else replace(step, state="failed", detail=job.outcome.replace("_", " "))
        if step.name == "execute" and job.program_failed
        else replace(step, detail=proved[step.name, step.state])
        if (step.name, step.state) in proved and (job.has_result or not job.ended)
        else replace(step, detail=step.detail or details.get(step.name, ""))
        for step in timeline.steps
    ]


def with_names(note: str, timeline: Timeline) -> str:
    """Replace the eight-digit provider ids in a node's note with the providers' names."""
    for place in timeline.places:
        note = note.replace(place.node[:8], place.name or place.node[:8])
    return note


class Sight(NamedTuple):
    """A party's access to a job's program, input and result: own, read, could (it could read it), share (one secret
    share), part (only its own input) or sealed (none)."""

    who: str
    program: str
    data: str
    result: str = ""


def sights(timeline: Timeline, *, own: bool) -> list[Sight]:
    """Return who can read what of the job. Every provider that was assigned counts, even if it was replaced."""
    tier = tier_in_view(timeline.job.privacy)
    asked = len({place.node for place in timeline.places if place.round})
    providers = f"The {asked} providers asked to run it" if asked > 1 else "A provider asked to run it"
    rows = [Sight("You" if own else "Who sent it", "own", "own")]
    if not method_named(timeline.job.proof).is_bought:
        return [*rows, Sight("Your node", "read", "read"), Sight("Others on the network", "sealed", "sealed")]
    if timeline.job.input_media == OWNERS_MEDIA:
        rows = [Sight("You, the proposer" if own else "The proposer", "own", "part", "own")]
        rows.append(Sight("Each other owner", "read", "part", "sealed"))
    if tier.is_joint:
        rows += [Sight("One operator alone", "read", "share"), Sight("Any two operators together", "read", "could")]
    else:
        rows.append(Sight(providers, "read", "could" if tier.is_split else "read"))
    if tier.wraps_keys and not tier.is_joint and any(not place.round for place in timeline.places):
        rows.append(Sight("A standby provider, if your node helps it", "could", "could"))
    if timeline.job.seals_program:
        return [*rows, Sight("Your node", "sealed", "sealed"), Sight("Others on the network", "sealed", "sealed")]
    if tier.wraps_keys:
        return [*rows, Sight("Your node", "read", "sealed"), Sight("Others on the network", "could", "sealed")]
    return [*rows, Sight("Your node", "read", "read"), Sight("Others on the network", "could", "could")]
