"""`quorate node join`: makes this machine a member of a network, and starts it."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.machines.join_setup import SetupOptions, add_runtimes, note_port, note_restart, note_setup
from quorate.cli.machines.network_create import no_main_network
from quorate.cli.machines.node_control import INVITATION_VARIABLE, print_node
from quorate.cli.machines.voting_note import note_voting, request_voting
from quorate.cli.options.cap_options import CapOptions
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.options.listener_options import ListenerOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.invitation_input import invitation_from
from quorate.home.config import home_folder
from quorate.model.nodes.device_profiles import profile_named
from quorate.model.offer import DeviceClass, tiers_of
from quorate.node.admission.invitation import Invitation

if TYPE_CHECKING:
    from quorate.model.networks.admission import Welcome
    from quorate.node.deployment.join import JoinSettings

JOIN_REFUSALS = (
    errors.InvitationRefused,
    errors.WrongNetwork,
    errors.NameTaken,
    errors.AlreadyJoined,
    errors.PortTaken,
    errors.ClockSkew,
)

join_app = App(
    name="join",
    help_epilogue=epilogue(
        "quorate node join 10.0.0.1:7700/HASH/SECRET\nquorate node join invitation.txt --role requester --name laptop",
        *JOIN_REFUSALS,
        errors.UnsupportedMachine,
        errors.AboveCap,
        errors.MissingExtra,
        errors.WorldError,
        done="this machine is a member",
    ),
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JoinOptions(ListenerOptions, CapOptions):
    """The options that describe the joining machine."""

    role: Literal["provider", "requester", "both"] = "provider"
    """A provider runs the jobs of others. A requester's node submits your jobs. With both, your jobs run on this
    provider or on others."""
    name: str = ""
    """Its name in the network (default: the host name and the beginning of its id)."""
    listen: str | None = None
    """HOST:PORT at which others reach it, or none for outgoing connections only (default for a provider: port 7720)."""
    hub: bool = False
    """Relay the messages of others, in a network with hubs. Needs --listen."""
    bucket: str = ""
    """Copy stored programs and results to s3://BUCKET or https://HOST/BUCKET, with the key in AWS_ACCESS_KEY_ID and
    AWS_SECRET_ACCESS_KEY."""
    ray: str = ""
    """Run programs on the Ray cluster at HOST:PORT. Whoever can use it can read jobs and take this node's keys."""
    sim_enclave: bool = False
    """Offer a SIMULATED enclave. It protects nothing from you; only jobs that allow it by name use it."""
    hardware_enclave: Path | None = None
    """Offer this SEV-SNP or TDX guest as an enclave (never run on real hardware). Pass a directory with the vendor's
    certificates.pem or collateral; it may be empty if the host gives AMD's certificates."""
    runs_jobs: Annotated[bool | None, Parameter(negative="--no-runs-jobs")] = None
    """With --role requester: run your jobs on this machine, free, unless you ask for a proof (default: yes, but not
    with a --profile)."""
    device_class: DeviceClass = "Gateway"
    """The device class of this machine. A Minimal node sends every job to other providers."""
    uptime: float = 0
    """Promised uptime in percent of all hours, such as 99. Missing it costs reputation and stake (default: none)."""

    def has_own_workers(self) -> bool:
        """Return whether the node runs its owner's jobs. By default a requester does, if this machine can start a jail,
        its device class may run WebAssembly, and it has no device profile (`--profile`)."""
        from quorate.execute.machine_report import machine_report

        if self.role == "both" and self.runs_jobs is not None:
            message, fix = (
                "--runs-jobs does not apply with --role both, because your jobs share the provider's workers",
                "omit the option; pass --away to send a job to other providers",
            )
            raise errors.ContradictoryOptions(message, field="runs-jobs", fix=fix)
        if self.runs_jobs is not None:
            return self.runs_jobs
        is_small = not tiers_of(self.device_class) or any(map(profile_named, self.caps().profiles))
        return self.role == "requester" and not is_small and machine_report()["can_execute"]


USUAL = JoinOptions()
USUAL_SETUP = SetupOptions()


@join_app.default
def join(
    invitation: Annotated[str, Parameter(allow_leading_hyphen=True)] = "",
    /,
    *,
    options: JoinOptions = USUAL,
    setup: SetupOptions = USUAL_SETUP,
    output: OutputOptions = PLAIN,
) -> int:
    """Join a network with this machine, and start its node.

    All keys are generated and kept here. A provider gets its first stake, tests itself and posts its offer. In a
    terminal and with the default home directory, it also gets --runtimes auto and --unit. If the command is
    interrupted, run it again: that needs no second invitation.

    Parameters
    ----------
    invitation
        The code from a governor, a file with it, or - for standard input (default: QUORATE_INVITATION). Other users
        of this machine can see a command line.
    """
    from quorate.node.deployment import control
    from quorate.node.deployment.join import require_same_membership
    from quorate.node.deployment.user_unit import UnitReport, enable_user_unit

    home = home_folder()
    has_code = bool(invitation or os.environ.get(INVITATION_VARIABLE))
    runs_programs = has_code and options.role != "requester" and not options.ray
    plan = setup.plan(home, runs_programs=runs_programs, as_json=output.json)
    is_repeat = not plan.is_empty and (home / "network.cbor").exists()
    invited = read_invitation(invitation) if has_code or not is_repeat else None
    settings = _build_settings(options)
    identity: dict[str, object] = {}
    if invited and not is_repeat:
        welcome = become_member(home, invited, settings)
        identity = {"name": welcome.name, "operator": welcome.operator}
    else:
        require_same_membership(home, invited, settings)
        render.note_field("member", "already; no invitation is used, and its name, address and limits stay the same")
    if not plan.is_empty:
        foreground.on_interruption("interrupted; this machine is a member: run the same command to finish its setup")
    unit = (
        enable_user_unit(home, start=not setup.no_start, before_stop=note_restart)
        if plan.unit
        else UnitReport("skipped")
    )
    view = None
    if not setup.no_start:
        is_new_provider = settings.role == "provider" and not is_repeat
        render.note_field("starting", "self-test, then the offer" if is_new_provider else "your node")
        control.start(home)
        view = control.await_service(home, render.note)
    # Start the node first, so that it can fetch a runtime from its peers if no package index is reachable.
    runtimes = add_runtimes(home, plan.runtimes)
    voting = request_voting() if view else None
    report = {
        "already_member": is_repeat,
        "runtimes": [runtime._asdict() for runtime in runtimes],
        "unit": {**unit._asdict(), "starts_at_boot": unit.starts_at_boot},
        "voting": voting.as_json() if voting else None,
    }
    if view:
        print_node(home, (runtimes and control.node_view(home)) or view, output, **report)
    elif output.json:
        render.say_json({"home": str(home), **identity, **report})
    note_port(home)
    note_setup(runtimes, unit)
    note_voting(voting)
    if not view:
        render.note_field("next", "quorate node start, or quorate node install")
    return 0


def _build_settings(options: JoinOptions) -> JoinSettings:
    from quorate.node.deployment import configs, external_services
    from quorate.node.deployment.join import JoinSettings

    role, listen = "provider" if options.role == "both" else options.role, options.listen
    settings = JoinSettings(
        role, options.name, "" if listen == "none" else listen, options.hub, buys=role != options.role
    )
    return settings._replace(
        extras=replace(
            external_services.extras_of(options.bucket, options.ray, options.tcp_listener()),
            sim_enclave=options.sim_enclave,
            hardware_enclave=str(options.hardware_enclave.absolute()) if options.hardware_enclave else "",
            caps=options.caps(),
            runs_jobs=options.has_own_workers(),
            device_class=options.device_class,
            uptime_per_mille=configs.promised_per_mille(options.uptime),
        )
    )


def become_member(home: Path, invited: Invitation, settings: JoinSettings) -> Welcome:
    """Join the network in any role, print the progress, and return the admission response."""
    from quorate.node.deployment import join as joining

    foreground.on_interruption("interrupted; run the same command with the same invitation to finish joining")
    render.note_field("asking", f"{invited.address}, with keys generated on this machine")
    welcome = joining.join(home, invited, settings)
    foreground.on_interruption("interrupted; this machine is a member: quorate node start")
    render.note_field("admitted", f"as {welcome.name}, with a certificate and an account on the ledger")
    return welcome


def read_invitation(given: str) -> Invitation:
    """Parse `given`, or else QUORATE_INVITATION. Unset that variable so that child processes do not inherit it."""
    inherited = os.environ.pop(INVITATION_VARIABLE, "")
    line = given or inherited
    if line.lower() in ("main", "mainnet", "testnet"):
        raise no_main_network()
    if not line:
        fix = f"pass the code that quorate network invite printed or a file with it, or set {INVITATION_VARIABLE}"
        raise errors.InvalidField("no invitation was given", field="invitation", fix=fix)
    return invitation_from(line, Invitation.parse)
