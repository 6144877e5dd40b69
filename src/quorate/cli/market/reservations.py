"""`quorate reservation`: reserves a provider's machines for a period, and lists and ends reservations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.jobs.preemptible import describe_reservation, reserved_lines
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.cli.terminal.foreground import with_client
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.model.market.preemption import ReservationView

app = App(
    name="reservation",
    help="Reserve machines for a period. Jobs use them with --buy reserved.",
    help_epilogue=epilogue("quorate reservation add --from 18:00 --until 20:00 --machines 2", *SYSTEM_ERRORS),
)


@app.command(
    help_epilogue=epilogue(
        "quorate reservation add --until +30m\nquorate reservation add --from 18:00 --until 20:00 --machines 2",
        errors.ReservationInPast,
        errors.AboveCapacity,
        errors.NoDeal,
        errors.UnaffordableJob,
        errors.TooFewCredits,
        *SYSTEM_ERRORS,
    )
)
def add(
    *,
    until: str,
    from_: Annotated[str, Parameter(name="--from")] = "",
    machines: int = 1,
    budget: int = 0,
    output: OutputOptions = PLAIN,
) -> int:
    """Reserve machines at the cheapest provider. Every minute is paid, used or not.

    Parameters
    ----------
    until
        When the reservation ends, such as 20:00, or +2h after its start.
    from_
        When the reservation starts, such as 18:00 or +2h (default: now).
    machines
        How many jobs can run at once.
    budget
        The maximum total cost, in micro-credits (default 100,000,000).
    """
    from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO
    from quorate.texts.strict_parsers import time_ms

    until_ms = time_ms(until, "until", errors.InvalidField)
    from_ms = time_ms(from_, "from", errors.InvalidField) if from_ else 0

    async def work(client: Client) -> int:
        view = await client.reservations.add(until_ms, from_ms, machines, budget or BUDGET_DEFAULT_MICRO)
        if output.json:
            render.say_json(view)
        else:
            for name, text in reserved_lines(view, is_new=True):
                render.say_field(name, text)
        return 0

    return with_client(work)


@app.command(name="list", help_epilogue=epilogue("quorate reservation list", *SYSTEM_ERRORS))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """Show your reservations, and what is paid for them."""
    views = with_client(lambda client: client.reservations.list())
    rows = (
        (
            render.short(one.reservation),
            describe_reservation(one),
            f"{in_credits(one.paid_micro, unit=False)} of {in_credits(one.total_micro)}",
            _state(one),
        )
        for one in views
    )
    return output.table({"reservations": views}, ("id", "what", "paid", "state"), rows, "no reservations")


@app.command(help_epilogue=epilogue("quorate reservation end 91ab", errors.UnknownReservation, *SYSTEM_ERRORS))
def end(reservation: str, /, *, output: OutputOptions = PLAIN) -> int:
    """End a reservation early. The ten minutes that were paid in advance are not refunded.

    Parameters
    ----------
    reservation
        The reservation's id, or a prefix of it.
    """
    view = with_client(lambda client: client.reservations.end(reservation))
    back = view.total_micro - view.paid_micro
    return output.answer(
        view, f"ended; {render.money(view.paid_micro)} are paid, and {in_credits(back)} come back from its channel"
    )


def _state(view: ReservationView) -> str:
    return f"ended: {view.why_ended}" if view.why_ended else view.stage
