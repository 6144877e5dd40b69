"""`quorate network add`: turns machines that the user reaches with SSH into providers of this network."""

from __future__ import annotations

import contextlib
import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from cyclopts import App

from quorate import errors
from quorate.api.endpoints import admission, governance
from quorate.cli.machines import managed_machines
from quorate.cli.machines.join_setup import AUTO, SetupOptions
from quorate.cli.machines.managed_machines import Machine, MachineFacts, MachineReport
from quorate.cli.machines.voting_note import assess_voting_here
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.ssh.release_wheel import Release
from quorate.cli.ssh.ssh_session import (
    SshSession,
    build_member_name,
    open_session,
    parse_host_name,
    quote_remote,
    require_ssh,
)
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder
from quorate.model.network_membership import check_name
from quorate.model.nodes.node_problems import NodeProblem, describe_problem_code
from quorate.model.responses.admission_views import InvitationOrder, MemberView

if TYPE_CHECKING:
    from quorate.model.responses.admission_views import NewInvitation

APPROVAL_POLL_S = 2

add_app = App(
    name="add",
    help_epilogue=epilogue(
        "quorate network add gpu1 gpu2 old-desktop admin@nas\nquorate network add pc1 pc2 --directory /scratch/ada",
        errors.InvalidField,
        errors.PolicyRefused,
        *SYSTEM_ERRORS,
        done="every machine has joined",
    ),
)


class JoinedRuntime(msgspec.Struct, frozen=True):
    """A runtime in the JSON of `node join`."""

    name: str
    state: str
    detail: str = ""


class JoinedUnit(msgspec.Struct, frozen=True):
    """The systemd unit in the JSON of `node join`."""

    state: str
    starts_at_boot: bool
    detail: str = ""
    fix: str = ""


class JoinedNode(msgspec.Struct, frozen=True):
    """The fields of the JSON of `node join` that this command reports."""

    node: str
    name: str
    operator: str
    service: str
    problems: tuple[NodeProblem, ...]
    runtimes: tuple[JoinedRuntime, ...]
    unit: JoinedUnit
    listen: str = ""


@dataclass(frozen=True)
class AddSettings:
    """The settings that apply to all machines of one command."""

    home: Path
    network: str
    release: Release
    operator: str
    runtimes: str
    directory: str


@add_app.default
def add(
    *hosts: str, operator: str = "", runtimes: str = AUTO, directory: str = "", output: OutputOptions = PLAIN
) -> int:
    """Install this release on other machines over SSH, and let them join as providers. Run it on a governor's machine.

    It uses your ssh configuration and keys. A machine needs Linux and a package index, but not root. Each gets the
    runtimes and a systemd user unit. If one fails, the others continue; run the command again to finish the rest.

    Parameters
    ----------
    hosts
        The machines, as you would pass them to ssh: HOST, USER@HOST or ssh://USER@HOST:PORT.
    operator
        Put all machines under this operator, so that they get one vote in a job (default: each is its own operator).
        It is required if the network has several governors.
    runtimes
        The runtimes to add, such as native,python; none; or auto: native, and python where native cannot run.
    directory
        Keep everything under this directory of each machine, instead of the user's home. Use it if homes are shared.
        A machine that has already joined keeps its directory.
    """
    _check_arguments(hosts, operator, runtimes)
    require_ssh()
    home = home_folder()
    foreground.ask(admission.invitations, None)  # fails early, before any installation, if not a governor
    has_newcomer = any(_find_added_member(home, host) is None for host in hosts)
    if has_newcomer and not operator:
        _require_sole_governor()
    settings = AddSettings(home, managed_machines.read_network_id(home), Release(), operator, runtimes, directory)
    foreground.on_interruption("interrupted; run the same command again to finish the remaining machines")
    report = MachineReport(hosts, as_json=output.json)
    hosts = tuple(dict.fromkeys(hosts))
    for host in hosts:
        try:
            _add_machine(host, settings, report)
        except errors.QuorateError as error:
            report.add_failure(host, error)
    voting = assess_voting_here(foreground.ask(admission.members, None))
    if not output.json:
        render.say(voting.summary + (f"; fix: {voting.fix}" if voting.fix else ""))
    message = f"{len(report.failed)} of {render.plural(len(hosts), 'machine')} failed: {', '.join(report.failed)}"
    failure = errors.WorldError(message, fix="correct the causes above, and run the same command again")
    return report.finish(failure if report.failed else None, voting=voting.as_json())


def _check_arguments(hosts: tuple[str, ...], operator: str, runtimes: str) -> None:
    if not hosts:
        raise errors.InvalidField("no machine was given", field="host", fix="run quorate network add HOST...")
    for host in hosts:
        parse_host_name(host)
    if operator:
        check_name(operator, "operator")
    SetupOptions(runtimes=runtimes).plan(home_folder(), runs_programs=True, as_json=True)


def _require_sole_governor() -> None:
    """Raise PolicyRefused if there are several governors: without --operator, each machine would be its own operator,
    and the organisation that adds them would get several votes in one job."""
    governors = foreground.ask(governance.governors, None).governors
    if len(governors) > 1:
        message = "this network has several governors, and without --operator each machine would get its own vote"
        organisations = ", ".join(governor.organisation for governor in governors)
        fix = f"pass --operator with the name of your organisation (those of the governors are {organisations})"
        raise errors.PolicyRefused(message, field="operator", fix=fix)


def _find_added(home: Path, host: str) -> list[Machine]:
    """Return the remembered machines that have the member name of `host`, which may be spelled differently."""
    name = build_member_name(host)
    return [machine for machine in managed_machines.load_machines(home) if build_member_name(machine.host) == name]


def _find_added_member(home: Path, host: str) -> Machine | None:
    """Return the remembered machine for `host`, if it is still a member."""
    return next((machine for machine in _find_added(home, host) if _fetch_member(machine.node)), None)


def _fetch_member(node: str) -> MemberView | None:
    """Return the member with the id `node`, or None if there is none or it was removed."""
    return next(
        (one for one in foreground.ask(admission.members, None) if one.id == node and one.state != "removed"), None
    )


def _choose_directory(host: str, member: Machine | None, settings: AddSettings) -> str:
    """Return the directory for `host`. An existing `member` keeps its own, since another would create a second node."""
    if member is None:
        return settings.directory or next((machine.directory for machine in _find_added(settings.home, host)), "")
    if settings.directory not in ("", member.directory):
        place = member.directory or "the user's home directory"
        render.note(f"{host}: it has already joined, so it stays in {place}; --directory applies only to new machines")
    return member.directory


def _add_machine(host: str, settings: AddSettings, report: MachineReport) -> None:
    """Install the release on `host` and join it to the network, skipping finished steps, and report the outcome."""
    member = _find_added_member(settings.home, host)
    directory = _choose_directory(host, member, settings)
    was_removed = member is None and any(one.directory == directory for one in _find_added(settings.home, host))
    with open_session(host, directory) as session:
        facts = managed_machines.inspect_machine(session, settings.network, settings.release)
        if member and not facts.is_member:
            name = build_member_name(host)
            raise errors.NameTaken(
                f"the member {name} was added before, but its node is not there", fix=_advise_on_name(name)
            )
        keeps_release = facts.is_member and bool(facts.current)
        if not keeps_release:
            managed_machines.install_release(session, facts, settings.release)
        try:
            joined = _join_network(session, settings, is_member=facts.is_member)
        except errors.QuorateError as error:
            # A removed node may fail with a mere connection error, because its peers ignore it.
            if facts.is_member and (was_removed or isinstance(error, errors.NotAMember)):
                raise _build_removed_error(facts) from None
            raise
    managed_machines.remember_machine(settings.home, Machine(host, directory, joined.node))
    if facts.is_member:
        _require_same_member(joined, facts, settings.operator)
    _require_work(joined)
    _require_connection(joined)
    release = facts.current if keeps_release else settings.release.name
    version = release.partition("-")[0]
    parts = [f"has {version}, already joined" if facts.is_member else f"installed {version}, joined"]
    parts += [f"{runtime.name} {runtime.state}" for runtime in joined.runtimes]
    parts.append("starts at boot" if joined.unit.starts_at_boot else "does not start at boot")
    if joined.service != "serving":
        parts.append(joined.service)
    state = "already joined" if facts.is_member else "joined"
    details = {"release": release, "command": facts.command, **msgspec.structs.asdict(joined)}
    report.add_outcome(host, state, quote_remote(", ".join(parts)), **details)
    for note in _list_notes(joined, is_current=release == settings.release.name):
        render.note(f"{host}: {quote_remote(note)}")


def _advise_on_name(name: str) -> str:
    return f"run quorate network remove {name} if that one is gone, or use another alias in ~/.ssh/config"


def _build_removed_error(facts: MachineFacts) -> errors.NotAMember:
    purge = f"{quote_remote(shlex.quote(facts.command))} node stop --purge"
    fix = f"run {purge} there, which deletes its old keys and credits; then run this command again"
    return errors.NotAMember("its node was removed from the network, and cannot return with the same keys", fix=fix)


def _require_same_member(joined: JoinedNode, facts: MachineFacts, operator: str) -> None:
    """Raise an error if a machine that had already joined was removed since, or does not belong to `operator`."""
    member = _fetch_member(joined.node)
    if member is None:
        raise _build_removed_error(facts)
    if operator not in ("", member.operator):
        message = f"{member.name} already belongs to the operator {member.operator}, and --operator cannot change that"
        fix = f"omit this machine, or run quorate network remove {member.name} and add it again with new keys"
        raise errors.AlreadyJoined(message, field="operator", fix=fix)


def _require_connection(joined: JoinedNode) -> None:
    """Raise WorldError if this machine's node does not reach the member, and so cannot give it jobs."""
    if not managed_machines.await_connection(joined.node):
        message = f"it has joined, but this machine did not reach it within {managed_machines.REACHED_S} s"
        address = quote_remote(joined.listen)
        fix = f"allow TCP connections to {address} in its firewall" if address else "see quorate network members"
        raise errors.WorldError(message, fix=fix)


def _join_network(session: SshSession, settings: AddSettings, *, is_member: bool) -> JoinedNode:
    """Run `node join` on the machine. For a member, that only finishes the start, the unit and the runtimes."""
    name = build_member_name(session.host)
    options = [f"--name={name}", f"--runtimes={settings.runtimes}", "--unit"]
    arguments = {"network": settings.network, "release": settings.release.name, "options": options}
    if is_member:
        return session.request("join", arguments | {"invitation": ""}, JoinedNode)
    with _invite_machine(name, settings.operator) as invitation:
        render.note(f"{session.host}: joining, and adding the runtimes")
        with errors.ReplaceFix(errors.NameTaken, fix=_advise_on_name(name)):
            return session.request("join", arguments | {"invitation": invitation}, JoinedNode)


@contextlib.contextmanager
def _invite_machine(name: str, operator: str) -> Iterator[str]:
    """Yield an invitation code for the provider `name`, and revoke it afterwards if it is still unused."""
    taken = {member.operator for member in foreground.ask(admission.members, None) if member.state != "removed"}
    own_operator = "" if name in taken else name  # with "", the invitation creates a new operator
    made = foreground.ask(admission.invite, InvitationOrder(operator or own_operator, role="provider"))
    try:
        _await_approval(made, name)
        yield made.line
    finally:
        with contextlib.suppress(errors.QuorateError):  # on failure, the invitation still expires
            if any(one.id == made.id and one.state == "open" for one in foreground.ask(admission.invitations, None)):
                foreground.ask(admission.revoke_invitation, admission.invitation_named(made.id))


def _await_approval(made: NewInvitation, name: str) -> None:
    """Wait until enough governors have approved the invitation. Raises PolicyRefused if it ends before that."""
    lacking = made.lacking
    if lacking:
        render.note(f"{name}: waiting for {lacking} more of the governors: quorate network approve {made.proposal}")
    while lacking:
        time.sleep(APPROVAL_POLL_S)
        views = [one for one in foreground.ask(admission.invitations, None) if (one.id, one.state) == (made.id, "open")]
        if not views:
            fix = "run the command again when the other governors are ready"
            raise errors.PolicyRefused("its invitation ended before the governors had approved it", fix=fix)
        lacking = views[0].lacking


def _require_work(joined: JoinedNode) -> None:
    """Raise WorldError if the machine is a member, but cannot run scripts. Being drained or in recovery is no error."""
    for problem in joined.problems:
        if describe_problem_code(problem.code).stops_work and problem.code != "not_serving":
            message = f"it has joined, but does not work: {quote_remote(problem.cause)}"
            raise errors.WorldError(message, fix=quote_remote(problem.fix))
    if joined.runtimes and all(runtime.state == "unavailable" for runtime in joined.runtimes):
        causes = "; ".join(f"{runtime.name}: {runtime.detail}" for runtime in joined.runtimes)
        raise errors.WorldError(f"it has joined, but has no runtime: {quote_remote(causes)}")


def _list_notes(joined: JoinedNode, *, is_current: bool) -> list[str]:
    """Return what the user should still do for a machine that works."""
    notes = [f"{one.name}: {one.detail}" for one in joined.runtimes if one.state != "ready" and one.detail]
    notes += [f"{problem.cause}; fix: {problem.fix}" for problem in joined.problems]
    if not joined.unit.starts_at_boot and joined.unit.detail:
        notes.append(joined.unit.detail + (f"; fix: {joined.unit.fix}" if joined.unit.fix else ""))
    if not is_current:
        notes.append("its release differs from this machine's; fix: run quorate network upgrade --machines")
    return notes
