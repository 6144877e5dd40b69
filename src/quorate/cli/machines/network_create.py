"""`quorate network create`: creates and starts a network that other machines can join."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.endpoints import admission
from quorate.cli.machines.admission import print_invitation
from quorate.cli.machines.localnet import require_up_to, rules_of
from quorate.cli.machines.node_control import BUCKET_SEES, RECOVERY_ADVICE
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.options.listener_options import ListenerOptions, listener_json, say_listener
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder
from quorate.model.network import PUZZLE_BITS_MAX
from quorate.model.responses.admission_views import InvitationOrder
from quorate.node.deployment.external_services import extras_of

create_app = App(
    name="create",
    help_epilogue=epilogue(
        "quorate network create --listen 10.0.0.1:7700\n"
        "quorate network create --listen 0.0.0.0:7700 --public-host a.example.org",
        errors.AlreadyJoined,
        errors.PortTaken,
        errors.MissingEngine,
        errors.InvalidField,
        errors.PolicyRefused,
        errors.MissingExtra,
        errors.WorldError,
        done="the network runs, and others can join",
    ),
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RuleOptions:
    """The options that go into the genesis, and so can never be changed."""

    threshold: str | None = None
    """The fraction of a job's providers that must agree, unless the job sets its own (default: 7/10)."""
    reputation_gate: int | None = None
    """The lowest reputation with which a provider can get jobs, from 0 to the initial score of 500 (default: 200)."""
    fee_per_mille: int = 0
    """The fee that providers pay into a reward pool, in thousandths of their pay, such as 10 (default: 0)."""
    draw_blocks: int | None = None
    """Which block seeds the random choice of a job's providers: 0 is the one that reserves the money, 1 the next."""
    hubs: bool = False
    """Relay messages through hubs: this machine, and members that join with --hub. Use this if jobs will be submitted
    from behind NAT, as from a laptop at home, or for more than about fifty members. It cannot be changed later."""
    puzzle_bits: int = 0
    """Also admit machines without an invitation, if they solve a puzzle of this many bits (default: 0, off)."""
    ledger: Literal["sequencer", "cometbft"] = "sequencer"
    """Who orders the ledger: this machine alone, or validators under CometBFT, which uses one more port."""
    consensus_key: Path | None = None
    """A key file for the votes of this validator. All others need the same kind (default: a new Ed25519 key)."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ExtraOptions(ListenerOptions):
    """The options of the founder's own node."""

    bucket: str = ""
    """Copy stored programs and results to s3://BUCKET or https://HOST/BUCKET, with the key in AWS_ACCESS_KEY_ID and
    AWS_SECRET_ACCESS_KEY."""
    runs_jobs: bool = False
    """Run your own jobs on this machine, free, unless you ask for a proof. They then run beside the network's keys."""


USUAL_RULES = RuleOptions()
NO_EXTRAS = ExtraOptions()


def no_main_network() -> errors.PolicyRefused:
    return errors.PolicyRefused(
        "there is no public main network or test network: nobody runs one, the code is not audited, "
        "and credits are worth nothing outside the network that made them",
        field="network",
        fix="run quorate localnet up to try things, or quorate network create --listen HOST:PORT for your own network",
    )


@create_app.default
def create(
    *,
    listen: str = "",
    public_host: str = "",
    one_port: bool = False,
    extras: ExtraOptions = NO_EXTRAS,
    mainnet: bool = False,
    rules: RuleOptions = USUAL_RULES,
    output: OutputOptions = PLAIN,
) -> int:
    """Create a network and start it: the ledger, your node and the authority that admits other machines.

    It prints the invitation code with which the first machine joins. This machine runs no jobs of others.

    Parameters
    ----------
    listen
        HOST:PORT of this machine: IPv4, [IPv6] or a name. The next two ports are used too. Required.
    public_host
        The address or name that others connect to, for example behind forwarded ports (default: that of --listen).
    one_port
        Use only the port of --listen, such as 443, both for joining and for members' messages. Requires --hubs.
    mainnet
        Always rejected: there is no public main network.
    """
    from quorate.node.deployment import control
    from quorate.node.deployment.new_network import found
    from quorate.node.deployment.validator_keys import run_with_engine

    if mainnet:
        raise no_main_network()
    if not listen:
        fix = "add an address of this machine: --listen 10.0.0.1:7700"
        raise errors.InvalidField(
            "--listen is required, because other machines need an address at which to reach the new network",
            field="listen",
            fix=fix,
        )
    if one_port and not rules.hubs:
        message = "one port is enough only if hubs relay the traffic between members"
        raise errors.ContradictoryOptions(message, field="one-port", fix="add --hubs")
    founding = rules_of(rules.threshold, rules.reputation_gate, rules.draw_blocks, rules.fee_per_mille)._replace(
        validators=_has_validators(rules),
        consensus_key=rules.consensus_key,
        hubs=rules.hubs,
        one_port=one_port,
        extras=replace(extras_of(extras.bucket, door=extras.tcp_listener()), runs_jobs=extras.runs_jobs),
        puzzle_bits=require_up_to(PUZZLE_BITS_MAX, rules.puzzle_bits, "puzzle-bits"),
    )
    home = home_folder()
    addresses = run_with_engine(lambda: found(home, listen, public_host, founding), rules.consensus_key, render.note)
    foreground.on_interruption("interrupted; the network exists: quorate node start, then quorate network invite")
    render.note("created the network's keys and rules; starting the ledger, your node and the authority")
    control.start(home)
    view = control.await_service(home, render.note)
    invitation = foreground.ask(admission.invite, InvitationOrder())
    if output.json:
        where = {"home": str(home), "addresses": [str(address) for address in addresses]}
        render.say_json({"network": view.network, **where, **listener_json(home), "invitation": invitation.line})
        return 0
    render.say(f"network {view.network}")
    ports = f"port {addresses[0].port}" if one_port else f"ports {addresses[0].port} to {addresses[-1].port}"
    render.say(f"others must reach TCP {ports} of {addresses[0].host}")
    if one_port and founding.validators:
        render.say(f"other validators must also reach port {addresses[-1].port}")
    say_listener(home)
    print_invitation(invitation)
    render.note("for each further operator: quorate network add HOST, or network invite; a check needs three")
    if not extras.runs_jobs:
        render.note("this node buys all your jobs; to run them here: quorate node stop, then node start --runs-jobs")
    if founding.validators:
        render.note("for each further validator: quorate ledger invite; with four, one may fail")
    else:
        render.note(f"run {RECOVERY_ADVICE}")
    if extras.bucket:
        render.note(f"blobs are copied to {extras.bucket}; {BUCKET_SEES}")
    note_loopback(listen)
    return 0


def note_loopback(listen: str) -> None:
    """Warn if `listen` resolves to a loopback address, as a machine's own host name does on Debian."""
    from quorate.node.listen_addresses import is_loopback

    if is_loopback(listen):
        render.note(f"note: {listen} is a loopback address here, which no other machine can reach")


def _has_validators(rules: RuleOptions) -> bool:
    if rules.ledger == "sequencer" and rules.consensus_key:
        raise errors.ContradictoryOptions(
            "a sequencer does not use a consensus key; only a ledger that is run by CometBFT validators does",
            field="consensus-key",
            fix="add --ledger cometbft",
        )
    if rules.ledger == "cometbft" and rules.draw_blocks == 0:
        raise errors.ContradictoryOptions(
            "validators always draw providers in the next block, so --draw-blocks cannot be 0",
            field="draw-blocks",
            fix="omit --draw-blocks",
        )
    return rules.ledger == "cometbft"
