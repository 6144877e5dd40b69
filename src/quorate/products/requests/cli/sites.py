"""`quorate request release --into`: adds a held file to a sum over several sites, in place of an answer."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cyclopts import Parameter

from quorate import errors
from quorate.bundle.format import sha256_of
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import confirmation, foreground, render
from quorate.client.products import open_secure_sum
from quorate.client.secure_sum import SecureSum
from quorate.products.requests.client import answers
from quorate.products.requests.client.held_checks import check_held, require_readable_size
from quorate.products.requests.client.held_runs import HeldRun
from quorate.products.requests.client.record import list_decisions
from quorate.products.requests.client.sites import describe_target, parse_numbers, require_only_sites

WAIT_S, WAIT_S_MAX = 300, 10**7


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class SumOptions:
    """How a site contributes to a sum."""

    into: Path | None = None
    """Add one CSV file of numbers to this proposal for an average over several sites, and write no answer."""
    agree: str | None = None
    """With --into: approve without being asked, if the proposal has this id."""
    wait: float | None = None
    """With --into: how long to wait for the analyst's job, in seconds (default: 300)."""

    def list_given(self) -> list[str]:
        """Return the names of the options that were passed."""
        return [name for name, value in vars(self).items() if value is not None]


NO_SUM = SumOptions()


def release_into(
    held: HeldRun, names: Sequence[str], options: SumOptions, despite_refusal: Sequence[str], output: OutputOptions
) -> int:
    """Sign the release of one file into a sum. Its shares leave only after all signatures and the record's entry."""
    assert options.into is not None
    wait_s = WAIT_S if options.wait is None else options.wait
    if not 0 <= wait_s <= WAIT_S_MAX:
        raise errors.InvalidField("the waiting time is out of range", field="wait", limit=f"0 to {WAIT_S_MAX:,}")
    if len(names) != 1 or names[0] not in answers.list_releasable(held) or held.facts.failure:
        said = "--into needs exactly one output of a successful run, which the request asks for"
        raise errors.InvalidField(said, field="file", fix=f"quorate request show {held.id} lists the outputs")
    require_readable_size(held, names)
    name, content = names[0], held.read_output(names[0])
    numbers = parse_numbers(name, content)
    secure_sum = open_secure_sum(options.into)
    require_only_sites(secure_sum, len(held.request.request.descriptions))
    secure_sum.check(numbers)
    target = describe_target(secure_sum)
    if options.agree not in (None, secure_sum.proposal):
        said = "this proposal is not the one that you agreed to"
        raise errors.BadProposal(said, field="agree", fix="omit --agree to read the proposal again")
    if not any(entry.decision.into == target for entry in list_decisions(held.facts.request_sha256)):
        if not output.json:
            _print_proposal(held, name, secure_sum)
        if options.agree is None:
            _ask_approval(name, secure_sum)
    # Nothing is written to this path. It only names the internal file, if more checkers must sign.
    place = Path(f"sum-{held.id}-{secure_sum.proposal[:8]}.zip")
    decision = answers.release_files(
        held, {name: sha256_of(content)}, place, into=target, despite_refusal=despite_refusal
    )
    job = ""
    line = f"waiting  {decision.describe_next_step()}; then put that file back, and repeat this command"
    if decision.entry:
        secure_sum.contribute(numbers)
        foreground.on_interruption("interrupted; to resume, repeat this command")
        waiting = f"up to {wait_s:g} s for the analyst's job"
        job = foreground.run(lambda: secure_sum.release_keys(wait_s, lambda: render.note_field("waiting", waiting)))
        state = f"job {render.short(job)} has the keys" if job else "once the analyst gathers, repeat this command"
        line = f"recorded encrypted shares of {name} are in {options.into}; {state}"
    facts = {"recorded": bool(decision.entry), "entry": decision.entry, "missing": decision.missing, "job": job or None}
    about = {"path": decision.path and str(decision.path), "proposal": secure_sum.proposal, "reading": secure_sum.lines}
    return output.answer(facts | about, render.printable(line))


def _print_proposal(held: HeldRun, name: str, secure_sum: SecureSum) -> None:
    for subject, text in secure_sum.lines.items():
        render.note_field(subject, text)
    render.note_field("check", f"{name}: {check_held(held)[name].summarize()}; read {held.locate_output(name)}")


def _ask_approval(name: str, secure_sum: SecureSum) -> None:
    if (ask := confirmation.asker()) is None:
        fix = f"read the proposal and the file, and then add --agree {secure_sum.proposal}"
        raise errors.PolicyRefused("nothing was signed, because the sum needs your approval", field="agree", fix=fix)
    if not ask(f"Add the numbers in {name} to this sum?"):
        raise errors.PolicyRefused("nothing was signed, because you did not approve", field="into")
