"""`quorate ticket`: buy, list and refund tickets."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import WORLD, epilogue
from quorate.model.ticket import AMOUNTS_MICRO, PUZZLE_BITS_MAX, TicketTerms

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.products.anonymity.client.tickets.client import TicketView

EXAMPLE = "quorate ticket buy 5\nquorate run sales.py --file sales.csv --anonymous"

app = App(
    name="ticket",
    help="Buy tickets that pay for jobs without your name.",
    help_epilogue=epilogue(f"{EXAMPLE}\nquorate ticket list", *WORLD),
)


@app.command(help_epilogue=epilogue(EXAMPLE, errors.InvalidField, errors.TooFewCredits, errors.PolicyRefused, *WORLD))
def buy(
    count: int = 1,
    /,
    *,
    amount: int = AMOUNTS_MICRO[0],
    output: OutputOptions = PLAIN,
) -> int:
    """Buy tickets from your account. Buy them well before you use them, or the time links you to your job.

    Parameters
    ----------
    count
        How many; one pays one job. With 0, only purchases that were interrupted are finished.
    amount
        The micro-credits of each: 1e6, 1e7 or 1e8. It is the most that its job can cost.
    """

    async def work(client: Client) -> int:
        foreground.on_interruption("interrupted; no money is lost: quorate ticket buy 0 finishes what was begun")
        return _say_bought(await client.tickets.buy(count, amount), output, "no purchase was waiting")

    return foreground.with_client(work)


def _say_bought(views: Sequence[TicketView], output: OutputOptions, nothing: str) -> int:
    if output.json:
        render.say_json({"tickets": views})
    elif not views:
        render.say(nothing)
    else:
        last, total = views[-1], render.money(sum(view.amount_micro for view in views))
        render.say(f"bought {render.plural(len(views), 'ticket')} for {total}, good until {_day(last.valid_until_ms)}")
        crowd = f"{render.plural(last.buyers, 'account')} so far"
        render.say(
            f"crowd: {crowd}" + ("; no job can use them until somebody else buys too" if last.buyers < 2 else "")
        )
    return 0


@app.command(name="list", help_epilogue=epilogue("quorate ticket list", *WORLD))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """Show your tickets, their crowds, and the jobs that they have paid."""
    views = foreground.with_client(lambda client: client.tickets.list())
    titles = ("ticket", "state", "amount", "crowd", "good until", "job")
    rows = (_row(view) for view in views if view.jobs or view.state != "closed")
    return output.table({"tickets": views}, titles, rows, "you have no tickets: quorate ticket buy")


def _row(view: TicketView) -> tuple[object, ...]:
    until = _day(view.valid_until_ms) if view.state in ("unsigned", "ready") else ""
    return view.name, view.state, f"{view.amount_micro:,}", view.buyers, until, " ".join(map(render.short, view.jobs))


@app.command(help_epilogue=epilogue("quorate ticket renew", errors.PolicyRefused, *WORLD))
def renew(*, output: OutputOptions = PLAIN) -> int:
    """Buy new tickets with the change of your anonymous jobs. That links these jobs with each other, not with you."""

    async def work(client: Client) -> int:
        foreground.on_interruption("interrupted; no money is lost: run it again")
        return _say_bought(await client.tickets.renew(), output, "the change of settled jobs is less than one ticket")

    return foreground.with_client(work)


@app.command(help_epilogue=epilogue("quorate ticket refund", *WORLD))
def refund(*, output: OutputOptions = PLAIN) -> int:
    """Give back all tickets that have paid no job. Do it before they expire."""

    async def work(client: Client) -> int:
        foreground.on_interruption("interrupted; no money is lost: run it again")
        total = await client.tickets.refund()
        return output.answer({"refunded_micro": total}, f"your account got {render.money(total)} back")

    return foreground.with_client(work)


@app.command(help_epilogue=epilogue("quorate ticket terms --puzzle-bits 20", errors.NotAllowed, *WORLD))
def terms(
    *,
    puzzle_bits: int | None = None,
    sell: bool = False,
    stop: bool = False,
    notes: Annotated[bool | None, Parameter(negative="--no-notes")] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Show whether your node sells tickets, and its puzzle. Its owner can change both.

    Parameters
    ----------
    puzzle_bits
        The work for each redemption: 0 to 28. Each bit doubles it, and 20 take about a second.
    sell
        Sell tickets, as every node does at first.
    stop
        Sell no more. Those that were sold stay good.
    notes
        Let in everybody who pays with a note, also strangers. At first, only callers at the node's socket can do that.
    """
    if sell and stop:
        raise errors.ContradictoryOptions("given with --sell", field="stop", fix="give one of them")
    if not 0 <= (puzzle_bits or 0) <= PUZZLE_BITS_MAX:
        raise errors.InvalidField(
            str(puzzle_bits), field="puzzle-bits", limit=f"0 to {PUZZLE_BITS_MAX}", fix="such as 16"
        )

    async def work(client: Client) -> int:
        now = await client.tickets.terms()
        bits = now.puzzle_bits if puzzle_bits is None else puzzle_bits
        new = TicketTerms(sell or (now.sells and not stop), bits, now.takes_notes if notes is None else notes)
        if new != now:
            await client.tickets.terms(new)
        if output.json:
            render.say_json(new)
        else:
            render.say(f"the node sells {'' if new.sells else 'no '}tickets; its puzzle has {new.puzzle_bits} bits")
            if new.takes_notes:
                render.say("it lets in everybody who pays with a note")
        return 0

    return foreground.with_client(work)


def _day(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(time_ms / 1000))
