"""`quorate note`: puts money and results into a shielded pool, from which they can be spent anonymously. A note's
*crowd* (anonymity set) is all notes of its kind; it `hides` the owner only if it is large enough."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Literal, TypeVar

from cyclopts import App

from quorate import errors
from quorate.cli.machines.money import Owner, folder_of, provider_folder
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import require_place, write_whole
from quorate.client.client import Client
from quorate.client.keys.keyring import pseudonym_keyring
from quorate.crypto.digests import value_digest
from quorate.home.config import home_folder
from quorate.model.payments.note import CROWD_ACCOUNTS_MIN, CROWD_NOTES_MIN, NOTE_FEE_MICRO
from quorate.model.payments.ticket import AMOUNTS_MICRO
from quorate.products.anonymity.client.notes.client import Notes
from quorate.products.anonymity.client.notes.views import OwnNoteView

EXAMPLE = "quorate note add 10\nquorate run sales.py --file sales.csv --anonymous"
STATES = {
    "waiting": "it was sent, and the ledger does not show it yet. If it never does, it has cost nothing",
    "named": (
        "a spend was started but not finished, so it cannot pay for an anonymous job. Spend it again, or refund it"
    ),
    "redeemed": "its money is reserved for your next anonymous job",
}
"""Explanations that `note list` prints for the states whose names are not self-explanatory."""
T = TypeVar("T")

app = App(
    name="note",
    help="Put credits or a job's result into a shared pool as notes, and spend them anonymously.",
    help_epilogue=epilogue(f"{EXAMPLE}\nquorate note list", *SYSTEM_ERRORS),
)


def _with_notes(owner: str, work: Callable[[Notes], Awaitable[T]], after_interruption: str = "run it again") -> T:
    async def inside(client: Client) -> T:
        foreground.on_interruption(f"interrupted; no money is lost: {after_interruption}")
        return await work(client.notes)

    return foreground.with_client(inside, user=folder_of(owner))


@app.command(
    help_epilogue=epilogue(
        f"{EXAMPLE}\nquorate note add --result 3f9a",
        errors.InvalidField,
        errors.ContradictoryOptions,
        errors.TooFewCredits,
        errors.PolicyRefused,
        errors.TicketSpent,
        *SYSTEM_ERRORS,
    )
)
def add(
    count: int | None = None,
    /,
    *,
    amount: int | None = None,
    result: str | None = None,
    of: Owner = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Turn available credits, such as a provider's earnings, into notes. Add them well before you spend them.

    Parameters
    ----------
    count
        The number of notes (default: 1). Each costs a fee of 0.001 credits.
    amount
        The value of each note in micro-credits: 1e6 (default), 1e7 or 1e8.
    result
        A job under your name, settled in the last day. Its note proves that the job's program succeeded.
    """
    if result is not None and (count, amount) != (None, None):
        raise errors.ContradictoryOptions(
            "--result adds one note without an amount, so it cannot be combined with a count or --amount",
            field="result",
            fix="pass only --result",
        )
    if result is not None and not result.strip():  # for example, "$JOB" is empty after a failed submit
        raise errors.InvalidField(
            "the job id for --result is empty", field="result", fix="pass a job id from quorate list"
        )

    async def work(notes: Notes) -> int:
        if result is not None:
            return _print_added([await notes.add_result(result)], output)
        added = await notes.add(1 if count is None else count, AMOUNTS_MICRO[0] if amount is None else amount)
        return _print_added(added, output)

    return _with_notes(of, work, "quorate note list shows what was added")


@app.command(
    help_epilogue=epilogue(
        "quorate note payouts on\nquorate note payouts off",
        errors.InvalidField,
        errors.ContradictoryOptions,
        errors.PolicyRefused,
        *SYSTEM_ERRORS,
    )
)
def payouts(
    switch: Literal["on", "off"], /, *, amount: int | None = None, of: Owner = "", output: OutputOptions = PLAIN
) -> int:
    """Have a provider's future earnings paid into notes. What it earns stays public.

    Parameters
    ----------
    switch
        Whether earnings go into notes. `quorate account` shows the present setting.
    amount
        The value of each note in micro-credits: 1e6 (default), 1e7 or 1e8. Each costs a fee of 0.001 credits.
    """
    of = provider_folder(of)
    if switch == "off":
        if amount is not None:
            message = "payouts that are turned off have no amount"
            raise errors.ContradictoryOptions(message, field="amount", fix="leave out --amount")
        _with_notes(of, lambda notes: notes.stop_payouts())
        return output.answer({"payout_note_micro": 0}, "earnings now stay in the balance; your notes remain valid")
    amount_micro = AMOUNTS_MICRO[0] if amount is None else amount
    _with_notes(of, lambda notes: notes.start_payouts(amount_micro))
    return output.answer(
        {"payout_note_micro": amount_micro},
        f"earnings now go into notes of {render.money(amount_micro)}, for a fee of {render.money(NOTE_FEE_MICRO)} each",
        f"see them with: quorate note list{f' --of {shlex.quote(of)}' if of else ''}",
        "the ledger shows which node submits a spend, so spend them through a node that others use too",
    )


def _print_added(views: Sequence[OwnNoteView], output: OutputOptions) -> int:
    if output.json:
        render.say_json({"notes": views})
    elif not views:
        render.say("the change left from settled jobs is less than one note with its fee")
    else:
        last, fees = views[-1], len(views) * NOTE_FEE_MICRO
        added = f"note {last.name}" if len(views) == 1 else f"{len(views)} notes"
        render.say(f"added {added} of {_format_value(last)}, for a fee of {render.money(fees)}")
        needs = f"; it hides nobody until it has {CROWD_NOTES_MIN} notes of {CROWD_ACCOUNTS_MIN} accounts"
        render.say(f"anonymity set: {_format_crowd(last)}{'' if last.hides else needs}")
    return 0


def _format_value(view: OwnNoteView) -> str:
    return f"a result of program {render.short(view.program)}" if view.program else render.money(view.amount_micro)


def _format_crowd(view: OwnNoteView) -> str:
    return f"{render.plural(view.notes, 'note')} of {render.plural(view.accounts, 'account')}"


@app.command(name="list", help_epilogue=epilogue("quorate note list", *SYSTEM_ERRORS))
def listing(*, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """List your notes, their anonymity sets, and the jobs that they paid for.

    An anonymity set is the group among which a payer is hidden. Equal notes share one line.
    """
    views = _with_notes(of, lambda notes: notes.list())
    if output.json:
        render.say_json({"notes": views})
    elif shown := [view for view in views if view.state not in ("spent", "unpaid")]:
        counts, oldest = Counter(map(_format_row, shown)), {_format_row(view): view.name for view in reversed(shown)}
        rows = ((oldest[row], count, *row) for row, count in counts.items())
        render.say_table(("note", "count", "state", "worth", "crowd", "job"), rows)
        for state in sorted(STATES.keys() & {view.state for view in shown}):
            render.note(f"{state}: {STATES[state]}")
    else:
        render.say("you have no notes; add one with quorate note add")
    return 0


def _format_row(view: OwnNoteView) -> tuple[str, ...]:
    crowd = _format_crowd(view) + ("" if view.hides else ", too few")
    return view.state, _format_value(view), crowd, " ".join(map(render.short, view.jobs))


@app.command(
    help_epilogue=epilogue(
        "quorate note spend 5f3a --to provider-1 --out note.json\nquorate verify note.json",
        errors.NoTicket,
        errors.NoCrowd,
        errors.TicketSpent,
        errors.UnknownAccount,
        *SYSTEM_ERRORS,
    )
)
def spend(note: str, /, *, to: str, out: Path | None = None, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Pay a note to an account. The ledger shows the receiver, but not that the note was yours.

    Repeating the command does not pay twice, and writes the receipt again.

    Parameters
    ----------
    note
        The beginning of the note's name, from `quorate note list`.
    to
        The full id of the receiver, or the name of one of your pseudonyms. At your own node, a member's name
        works too.
    out
        Write a receipt to this file. Anybody can check it with `quorate verify`.
    """
    from quorate.receipt.note import check_note_receipt, encode_note_receipt

    if out:
        require_place(out)

    async def work(notes: Notes) -> int:
        data = encode_note_receipt(receipt := await notes.spend(note, receiver_named(to)))
        if out:
            write_whole(out, data, secret=False)
        report = check_note_receipt(data, value_digest(receipt.genesis))
        wrote = f"; wrote {out}" if out else ""
        return output.answer(
            report,
            report.line.removeprefix("valid: "),
            f"it was one of {report.notes} notes of {render.plural(report.accounts, 'account')}{wrote}",
        )

    return _with_notes(of, work)


def receiver_named(to: str) -> str:
    """Return the node id of the pseudonym named `to`, or `to` itself if there is no such pseudonym. The lookup is
    local, because sending the pseudonym's name to the node would link the pseudonym to the user."""
    try:
        return pseudonym_keyring(home_folder(), to).identity().node_id.hex()
    except (errors.MissingKey, errors.InvalidField):
        return to


@app.command(help_epilogue=epilogue("quorate note renew", errors.PolicyRefused, *SYSTEM_ERRORS))
def renew(*, output: OutputOptions = PLAIN) -> int:
    """Turn the unspent money of your anonymous jobs into notes. This links the jobs to each other, but not to you."""

    return _print_added(_with_notes("", lambda notes: notes.renew()), output)


@app.command(help_epilogue=epilogue("quorate note refund", *SYSTEM_ERRORS))
def refund(*, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Refund all your unspent notes of credits. Anyone can then count how many you have spent.

    Each note needs its own proof, so many notes take a while.
    """

    total = _with_notes(of, lambda notes: notes.refund())
    return output.answer({"refunded_micro": total}, f"your account got {render.money(total)} back")
