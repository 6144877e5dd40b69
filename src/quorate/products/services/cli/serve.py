"""`quorate serve`: puts a web app, a site or a game up, on the network or on this machine."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyclopts import App, Group, Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import WORLD, epilogue
from quorate.client.typed_numbers import whole_number
from quorate.model.addresses import PORT_MAX
from quorate.products.services.cli import output as lines
from quorate.products.services.cli.output import SpendDay
from quorate.products.services.cli.version_options import VersionOptions

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.products.services.client.hosting_options import HostingWish, Serving

OF_SERVICE = Group("Of the service; they stay", sort_key=2)

app = App(
    name="serve",
    help="Put up a web app, a site or a game that stays.",
    help_epilogue=epilogue(
        "quorate serve app.py --name book --days 30\nquorate serve site/ --name docs\n"
        "quorate serve 'blog:create_app()' --name blog --migrate blog.db:init_db\n"
        "quorate serve ring.wasm --name ring --every 50ms\nquorate serve app.py --here",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.ContradictoryOptions,
        errors.BadScript,
        errors.NameTaken,
        errors.CohortTooLarge,
        errors.TooFewCredits,
        errors.NotServing,
        *WORLD,
        done="this version answers",
    ),
)


@Parameter(name="*", group=OF_SERVICE)
@dataclass(frozen=True, kw_only=True)
class HostingOptions:
    """What the ledger keeps."""

    days: int | None = None
    """Fill the balance up to what so many days may cost (default for a new service: 30). What is left comes back."""
    spend_day: SpendDay = None
    members: int | None = None
    """4, of which 3 must agree (default). Or 1, which proves nothing and is down when its machine is."""
    copies: str | None = None
    """Further members that only read: a number, or a range such as 0..8 in which the load decides (default: 0)."""
    domain: tuple[str, ...] = ()
    """A host name of your own, under which a gateway may serve it. Repeat it."""
    gateway: tuple[str, ...] = ()
    """Take messages only through this node, so that no other can invent visitors. Repeat it (default: any)."""

    def wish(self) -> HostingWish:
        from quorate.products.services.client.hosting_options import HostingWish

        return HostingWish(
            days=self.days,
            spend_day_micro=self.spend_day,
            members=self.members,
            copies=None if self.copies is None else _copies(self.copies),
            domains=self.domain or None,
            gateways=() if self.gateway == ("any",) else self.gateway or None,
        )


@Parameter(name="*", group=Group("On this machine", sort_key=3))
@dataclass(frozen=True, kw_only=True)
class HereOptions:
    """For a try without a network."""

    here: bool = False
    """Run it on this machine alone, free, until Ctrl-C. Each saved change becomes a new version. Its state stays."""
    port: int | None = None
    """The port of --here on 127.0.0.1 (default: 7272, or a free one if that is taken)."""


NO_VERSION_OPTIONS, NO_HOSTING_OPTIONS, NOT_HERE = VersionOptions(), HostingOptions(), HereOptions()


@app.default
def serve(
    target: str,
    /,
    *,
    name: str = "",
    version: VersionOptions = NO_VERSION_OPTIONS,
    hosting: HostingOptions = NO_HOSTING_OPTIONS,
    local: HereOptions = NOT_HERE,
    output: OutputOptions = PLAIN,
) -> int:
    """Put up a web app, a site or a game. Four members run it, and an answer leaves when three gave the same.

    The same command again gives the service a new version, and keeps its state. If that fails its trial, the former
    one stays. You can interrupt the command and repeat it. The members can read program, messages and state.

    Parameters
    ----------
    target
        A Python web app (its project, app.py, or module:factory), a WASI program (.wasm, .go, .rs), or a site's folder.
    name
        It is unique in the network, and begins the host name: NAME.localhost. With --here, the default is the name of
        the file or of its folder.
    """
    if local.here:
        return _serve_here(target, name, version, hosting, local.port, output)
    if local.port is not None:
        raise errors.ContradictoryOptions("is for --here", field="port", fix="for another port: quorate gateway")
    if not name:
        raise errors.InvalidField("missing", field="name", fix=f"quorate serve {target} --name NAME, or --here")
    from quorate.products.services.client.hosting_options import require_service_name
    from quorate.products.services.client.release_builder import packed

    require_service_name(name)
    wish, options = hosting.wish(), version.packing()

    async def served(client: Client) -> tuple[Serving, str]:
        edition = await client.services.edition(name, version.edition)
        release = packed(target, options, public=version.public, edition=edition, migrate=version.migrate)
        foreground.on_interruption("interrupted; the same command goes on from here, and pays nothing twice")
        serving = await client.services.serve(
            release, name, wish, render.note, force=version.force, edition=version.edition
        )
        return serving, await lines.address(client.services, name)

    serving, url = foreground.with_client(served)
    if output.json:
        render.say_json({**lines.plain_serving(serving, url), "is_new_version": serving.is_new_version})
    else:
        _say_served(serving, url)
    return 0


def _serve_here(
    target: str, name: str, version: VersionOptions, hosting: HostingOptions, port: int | None, output: OutputOptions
) -> int:
    from quorate.products.services.cli.serve_here import serve_here

    for option, given in vars(hosting).items():
        if given != getattr(NO_HOSTING_OPTIONS, option):
            said = "given with --here, which has no members and costs nothing"
            raise errors.ContradictoryOptions(said, field=option.replace("_", "-"), fix="give one of them")
    if port is not None and not 0 <= port <= PORT_MAX:
        raise errors.InvalidField(str(port), field="port", limit=f"0 to {PORT_MAX}", fix="0 takes a free one")
    return foreground.run(lambda: serve_here(target, name, version, port, output))


def _say_served(serving: Serving, url: str) -> None:
    record, head = serving.record, serving.head
    if not serving.is_new_version:
        render.say(f"{record.name} runs this program already: {lines.version(serving)}")
    elif head.version > 1:
        way_back = f"quorate service rollback {record.name} undoes it, but no change to the data"
        render.say(f"{lines.version(serving)} has taken over; {way_back}")
    elif record.needed > 1:
        render.say(f"runs on {lines.operators(record)}: each can read it, {record.needed} must agree on every answer")
    else:
        render.say(f"runs on {lines.operators(record)} alone: it can read it, and its answers prove nothing")
    limits = f"at most {render.money(record.balance_micro)}, {record.terms.spend_day_micro:,} a day"
    render.say(f"{limits}; stays up when you close your laptop; {lines.place(url)}")
    if serving.halted:
        render.note(f"it refuses visitors: {serving.halted}")


def _copies(text: str) -> tuple[int, int]:
    counts = [whole_number(part, "copies") for part in text.split("..", 1)]
    if min(counts) < 0:
        raise errors.InvalidField(ascii(text[:40]), field="copies", fix="such as 2, or 0..8")
    return counts[0], counts[-1]
