"""`quorate channel`: opens, lists and closes payment channels, which set credits aside for one provider."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.endpoints.channels import ChannelName, channels, close_channel, require_channel_id
from quorate.cli.machines.money import Amount, Owner, folder_of
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.client import Client
from quorate.market.amount_formatting import in_credits
from quorate.model.payments.channel import ChannelView

OfProvider = Annotated[str, Parameter(help="A provider of a local network, such as provider-1.")]

app = App(
    name="channel",
    help="Pay one provider for many jobs, without a ledger transaction for each.",
    help_epilogue=epilogue("quorate channel open provider-1 500000\nquorate channel list", *SYSTEM_ERRORS),
)


@app.command(
    name="open",
    help_epilogue=epilogue(
        "quorate channel open provider-1 500000", errors.TooFewCredits, errors.UnknownAccount, *SYSTEM_ERRORS
    ),
)
def open_(provider: str, amount: Amount, /, *, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Set credits aside for one provider. They then pay for your single-provider jobs, such as `--proof trust`.

    Parameters
    ----------
    provider
        A name or an id from `quorate network members`.
    """

    async def opened(client: Client) -> ChannelView:
        foreground.on_interruption("interrupted; quorate channel list shows whether the channel is open")
        return await client.channels.open(provider, amount)

    view = foreground.with_client(opened, user=folder_of(of))
    return output.answer(view, f"channel {_id(view)} holds {render.money(view.amount_micro)} for {_payee(view)}")


@app.command(
    name="list", help_epilogue=epilogue("quorate channel list\nquorate channel list --of provider-1", *SYSTEM_ERRORS)
)
def list_(*, of: OfProvider = "", output: OutputOptions = PLAIN) -> int:
    """Show the channels that have not ended. On a provider's machine, show those that pay the provider."""
    views = foreground.ask(channels, None, process=of).channels
    titles = ("channel", "with", "paid", "left", "state")
    return output.table(
        {"channels": views}, titles, map(_row, views), "no channels; open one with quorate channel open PROVIDER AMOUNT"
    )


@app.command(help_epilogue=epilogue("quorate channel close 91ab77e0", errors.UnknownChannel, *SYSTEM_ERRORS))
def close(channel: str, /, *, of: OfProvider = "", output: OutputOptions = PLAIN) -> int:
    """Close a channel after its jobs. The provider gets what it has earned, and the payer gets the rest.

    Parameters
    ----------
    channel
        An id from `quorate channel list`, or a prefix of it, or the provider's name if it has only one channel.
    """
    views = foreground.ask(channels, None, process=of).channels
    named = [view.channel for view in views if view.payee_name == channel] or [channel]
    if len(named) > 1:
        message = f"{channel} has {len(named)} channels, so the provider's name does not identify one payment channel"
        fix = "use an id from quorate channel list"
        raise errors.UnknownChannel(message, field="channel", fix=fix)
    require_channel_id(named[0])
    foreground.on_interruption("interrupted; the node continues to close the channel: quorate channel list")
    view = foreground.ask(close_channel, ChannelName(named[0]), process=of)
    while view.stage != "ended" and view.jobs_open:
        render.note_field("waiting", f"for {render.plural(view.jobs_open, 'job')} of the channel")
        view = foreground.ask(close_channel, ChannelName(view.channel), process=of)
    if view.stage == "ended":
        shares = f"{_payee(view)} got {render.money(view.paid_micro)}, {in_credits(view.left_micro)} went back"
        return output.answer(view, f"channel {_id(view)} has ended: {shares}")
    return output.answer(view, f"channel {_id(view)} is {_format_state(view)}; the node continues by itself")


def _id(view: ChannelView) -> str:
    return view.channel[:8]


def _payee(view: ChannelView) -> str:
    return view.payee_name or view.payee[:8]


def _row(view: ChannelView) -> tuple[str, ...]:
    other = f"to {_payee(view)}" if view.side == "payer" else f"from {view.payer[:8]}"
    owed = f", owes {in_credits(view.owed_micro)}" if view.owed_micro else ""
    return _id(view), other, in_credits(view.paid_micro), in_credits(view.left_micro), _format_state(view) + owed


def _format_state(view: ChannelView) -> str:
    if view.ends_ms:
        end = datetime.fromtimestamp(view.ends_ms / 1000, UTC).astimezone()
        return f"closing until {end.day} {end:%B, %H:%M}"
    return view.stage + (f" with {render.plural(view.jobs_open, 'job')}" if view.jobs_open else "")
