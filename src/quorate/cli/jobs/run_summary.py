"""The few lines that `run` and `submit` write to standard error, around the output of the program:

    sealed   sales.py, sales.csv (340 kB); only the 3 operators that run it can read them
    done     in 1.7 s; 3 of 3 agree; 0.13 credits; new file by_region.csv

There are never more than ten. Everything else is in `explain` and in the receipt.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from quorate.cli.terminal import render
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, QUORUM, SMALL_QUORUM
from quorate.client.results.result_files import SavedFile, describe_folded
from quorate.execute.containers.task import IMAGE_PATH
from quorate.execute.kinds import kind_of
from quorate.files.user_notes import DateNote, ImportantNote, ProgressNote
from quorate.market.amount_formatting import in_credits
from quorate.model.attestation import UNTESTED
from quorate.model.contracts.contract_call import CALL_OUTCOME
from quorate.model.runs.workspace import PACKAGES, RUN_INPUT, RunInput
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_session import TWO_CAN_READ
from quorate.privacy.tiers import tier_in_view
from quorate.verify.check.requirements import FURTHER_READERS
from quorate.verify.methods import method_named, method_of, uses_check

if TYPE_CHECKING:
    from quorate.client.draft import Draft
    from quorate.model.responses.views import JobView, Quote

NAMES_MAX = 3
NOTES_MAX = 4


_held_notes: list[str] | None = None
_suggest_date: Callable[[], str] | None = None


class FewNotes:
    """Prints the first few warnings about a program, and then one note that the rest are omitted.

    `suggest_date` returns advice on the date of the packages. It is called only if the run fails.
    """

    def __init__(self, suggest_date: Callable[[], str] | None = None) -> None:
        global _suggest_date
        self._count = 0
        _suggest_date = suggest_date

    def __call__(self, line: str) -> None:
        global _suggest_date
        if isinstance(line, DateNote):
            _suggest_date = partial(str, line)
        if not isinstance(line, ImportantNote | ProgressNote):
            self._count += 1
            if self._count > NOTES_MAX + 1:
                return
            line = line if self._count <= NOTES_MAX else "further notes are omitted"
        if _held_notes is None or isinstance(line, ProgressNote):
            render.note_field("note", line)
        else:
            _held_notes.append(line)


@contextlib.contextmanager
def holding_notes() -> Iterator[None]:
    """Delay the notes about a program until `print_held_notes`, so that its runtime and packages are printed first."""
    global _held_notes
    _held_notes = []
    try:
        yield
    finally:
        print_held_notes()


def print_held_notes() -> None:
    global _held_notes
    lines = _held_notes or []
    _held_notes = None
    for line in lines:
        render.note_field("note", line)


def repeat_date_note() -> None:
    """Repeat the advice on the packages' date after a failure: newer packages often break old code."""
    if _suggest_date and (advice := _suggest_date()):
        render.note_field("note", advice)


def announce(draft: Draft, quote: Quote) -> None:
    """Print what is sent, who can read it and, if they are informative, the highest price and the wait for a slot."""
    announce_packages(draft)
    if draft.is_here:
        return
    if draft.tier.words.warning:
        render.note(draft.tier.words.warning)
    render.note_field("sealed" if draft.private else "public", sent_line(draft, seals_program=quote.seals_program))
    pool = len({offer.operator for offer in quote.offers})
    if draft.private and uses_check(draft.proof) and pool > draft.proof.replicas:
        further = f"up to all {pool} {FURTHER_READERS}"
        render.note_field("", further if draft.demands.operators else f"{further}; --operators limits them")
    if quote.bond_fees_micro:
        render.note_field(
            "bond", f"costs {in_credits(quote.bond_fees_micro)} on top of the price, however the job ends"
        )
    if draft.model is not None:
        (model,) = draft.dependencies or (draft.module,)
        size = render.file_size(len(model)) + (" of its middle" if draft.split else "")
        who = "the provider" if method_of(draft.proof).places == 1 else "the providers"
        state = "sealed, but" if quote.seals_program else "not sealed:"
        render.note_field("model", f"{size}, {state} {who} can keep it")
    if draft.split:
        from quorate.client.split.wording import cut_line

        render.note_field("split", cut_line(draft.split.terms))
    if limit_matters(draft):
        render.note_field("price", favour_line(quote) if is_favour(draft) else price_line(quote))
    if wait := describe_quoted_wait(quote):
        render.note_field("waits", wait)


def describe_quoted_wait(quote: Quote) -> str:
    """Describe the job's wait for a slot, or return "" if none is expected."""
    return f"for a slot ({quote.wait.summary})" if quote.wait and quote.wait.cause else ""


def announce_packages(draft: Draft) -> None:
    """Print the interpreters and packages of a native job, and then the notes that were delayed until now."""
    for label, line in draft.lanes.packing.summary if draft.lanes else ():
        render.note_field(label, line)
    print_held_notes()


def limit_matters(draft: Draft) -> bool:
    """Return whether the price limit is worth printing: the user has changed it, or the job has its own prices.

    The default limit is the same for every program, and thousands of times what a small one costs.
    """
    is_usual = draft.hold == "usual" and draft.budget_micro <= BUDGET_DEFAULT_MICRO
    has_own_prices = (
        draft.buy or draft.model or kind_of(draft.program).has_own_prices or method_of(draft.proof).is_proved
    )
    return bool(has_own_prices) or not is_usual


def is_favour(draft: Draft) -> bool:
    return draft.buy is not None and draft.buy.way == "friend"


def favour_line(quote: Quote) -> str:
    """Describe the price on a friend's node. Only the friend knows if the job is free, or owed at standing prices."""
    return f"free; on credit you would owe at most {in_credits(quote.most_micro)}"


def price_line(quote: Quote) -> str:
    proof_micro = quote.proving_most_micro
    proving = f", of which up to {in_credits(proof_micro)} for the proof" if proof_micro else ""
    return f"at most {in_credits(quote.most_micro + quote.attempts_micro)}{proving}"


def operators_line(operators: Sequence[str], verb: str = "compute") -> str:
    names = f": {', '.join(sorted(operators))}" if operators else ""
    return f"3 operators {verb}{names}. {TWO_CAN_READ}"


def sent_line(draft: Draft, *, seals_program: bool = False) -> str:
    replicas = draft.proof.replicas
    places = method_of(draft.proof).places
    count = f"{replicas} or {places}" if places > replicas else str(replicas)
    members = "operators" if uses_check(draft.proof) else "providers"
    providers = "the provider that runs it" if places == 1 else f"the {count} {members} that run it"
    program = f"{_name_program(draft)}, " if seals_program and draft.model is None else ""  # a model has its own line
    line = f"{program}{_contents(draft)}{_data_sets(draft)}; {draft.tier.words.note.format(providers=providers)}"
    if method_of(draft.proof).is_proved:
        return f"{line}, and the proof shows them"
    if draft.seeks_quorum and replicas < SMALL_QUORUM.replicas:
        return f"{line}; the other providers run another engine, so these {replicas} must agree"
    if draft.seeks_quorum and replicas < QUORUM.replicas and not uses_check(draft.proof):
        return f"{line}; only {replicas} providers fit, so all {replicas} must agree"
    return line


def _name_program(draft: Draft) -> str:
    kind = kind_of(draft.program)
    return "image" if kind.runs_image else "own wheels" if kind.has_wheels else "program"


def _contents(draft: Draft) -> str:
    """Describe what the job's input contains. A module is not part of the input, so it is not named."""
    if draft.split:
        return f"activations ({render.file_size(len(draft.input))}), there and back"
    if draft.output_media == CALL_OUTCOME:
        return f"arguments and result of {draft.program.entry}"
    if draft.input_media != RUN_INPUT:
        return _input_and_result(len(draft.input))
    sent = decode(draft.input, RunInput)
    size = sum(map(len, sent.inputs))
    files = [file for file in sent.workspace.files if not file.path.startswith(PACKAGES)]
    if not files:
        return _input_and_result(size)
    script = [file.path for file in files if file.path == draft.name]
    others = [file.path for file in files if file.path not in script]
    if len(files) > NAMES_MAX:
        others = list(dict.fromkeys("".join(path.partition("/")[:2]) for path in others))
    names = _some([*script, *others, *(["input"] if size else [])])
    total = render.file_size(size + sum(len(file.content) for file in files))
    return f"{names} ({total})" + (" and result" if len(files) == 1 and not size else "")


def _data_sets(draft: Draft) -> str:
    size = render.file_size(sum(use.size_bytes for use in draft.data))
    named = f", with {render.plural(len(draft.data), 'data set')} ({size}, sent before)" if draft.data else ""
    if not draft.local_files:
        return named
    size = render.file_size(sum(file.size_bytes for file in draft.local_files))
    names = _some(["the image" if file.path == IMAGE_PATH else file.path for file in draft.local_files])
    return f"{named}, with {names} ({size}, sent once as a data set)"


def _input_and_result(size: int) -> str:
    return f"input ({render.file_size(size)}) and result" if size else "input and result"


def _some(names: Sequence[str]) -> str:
    if len(names) <= NAMES_MAX:
        return ", ".join(names)
    return f"{', '.join(names[: NAMES_MAX - 1])} and {len(names) - NAMES_MAX + 1:,} more"


def end_line(view: JobView, saved: Sequence[SavedFile], check_line: str = "", unchecked: str = "") -> str:
    """Return the summary line of a job that has a result: time, vote, price, files, and what is `unchecked`."""
    method = method_named(view.proof)
    rest = (unchecked,) if unchecked else ()
    if not method.is_bought:
        return "; ".join((done_here(view.elapsed_ms), *files_parts(saved), *rest))
    attested = "SIMULATED attestation" if tier_in_view(view.privacy).simulated else f"attestation ({UNTESTED})"
    alone = check_line or (attested if method.needs_enclave else "unchecked")
    vote = view.describe_vote(_some([file.path for file in saved])) if view.agreed > 1 else f"1 provider, {alone}"
    paid = in_credits(view.paid_micro, rough=True) if view.settled else "not paid yet"
    if method.is_checked_by_owner:
        spent = f"in {render.duration(view.elapsed_ms)}, at {view.operator}, {paid}"
        return "; ".join(filter(None, (spent, check_line, *files_parts(saved), *rest)))
    where = f", at {view.operator}" if view.agreed == 1 and view.operator else ""
    return "; ".join((f"in {render.duration(view.elapsed_ms)}{where}", vote, *rest, paid, *files_parts(saved)))


def done_here(elapsed_ms: float) -> str:
    return f"in {render.duration(elapsed_ms)}, here, free"


def files_parts(saved: Sequence[SavedFile], again: str = "quorate result") -> list[str]:
    """Describe what happened to the result's files, with one phrase for each outcome, such as new or replaced.

    `again` is the command that the user can run to save them elsewhere.
    """
    hint = "" if any(file.is_protected for file in saved) else " (--out . replaces)"
    forms = {
        "new": "new {files} {places}",
        "same": "{places} as before",
        "replaced": "replaced {places}",
        "deleted": "deleted {places}",
        "beside": "kept your {paths} and wrote {places}" + hint,
        "equivalent": "kept your {paths}, the same but for metadata or last digits",
        "withheld": "left out {paths}, which your tools might {use} " + f"({again} --out NEW_DIRECTORY saves all)",
    }
    parts = []
    for how, form in forms.items():
        if files := [file for file in saved if file.how == how and not file.is_folded]:
            places = _some([str(file.place) for file in files])
            paths = _some([file.path for file in files])
            use = "follow" if all(file.leads_astray for file in files) else "run"
            parts.append(form.format(files="files" if len(files) > 1 else "file", places=places, paths=paths, use=use))
    if folded := describe_folded(saved):
        parts.append(folded)
    if any(re.match(r"outside/\d+/", file.path) for file in saved):
        parts.append("outside/N/ has what the program wrote N directories above its working directory")
    if restorable := [str(file.place) for file in saved if file.backup]:
        parts.append(f"quorate undo restores the old {_some(restorable)}")
    return parts
