"""`quorate network upgrade --machines`: upgrades the machines of `network add` to this release, one at a time."""

from __future__ import annotations

from quorate import errors
from quorate.api.endpoints import admission
from quorate.cli.machines import managed_machines
from quorate.cli.machines.managed_machines import Machine, MachineReport
from quorate.cli.machines.voting_note import assess_voting_here
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.ssh.release_wheel import Release
from quorate.cli.ssh.ssh_session import open_session, quote_remote, require_ssh
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder


def upgrade_machines(output: OutputOptions) -> int:
    """Upgrade the recorded machines, stopping at the first failure, and return the exit code."""
    home = home_folder()
    network = managed_machines.read_network_id(home)
    machines = managed_machines.load_machines(home)
    if not machines:
        fix = "add machines with quorate network add HOST..., or install the release on each machine yourself"
        raise errors.InvalidField("no machine was added from here over SSH", field="machines", fix=fix)
    require_ssh()
    states = {member.id: member.state for member in foreground.ask(admission.members, None)}
    release = Release()
    report = MachineReport([machine.host for machine in machines], as_json=output.json)
    foreground.on_interruption("interrupted; a machine finishes the step that it has begun: run the command again")
    for machine in machines:
        if states.get(machine.node) in ("removed", "left"):
            report.add_outcome(machine.host, "skipped", "skipped, because it has left the network or was removed")
        elif report.failed:
            report.add_outcome(machine.host, "not tried", "not tried")
        else:
            _try_machine(machine, network, release, report)
    voting = assess_voting_here(foreground.ask(admission.members, None))
    if not output.json:
        render.say(voting.summary)
    fix = "correct the cause above, or remove that machine with quorate network remove; then run the command again"
    failure = errors.WorldError(f"the upgrade stopped at {report.failed[0]}", fix=fix) if report.failed else None
    return report.finish(failure, voting=voting.as_json())


def _try_machine(machine: Machine, network: str, release: Release, report: MachineReport) -> None:
    try:
        previous, is_running = _upgrade_machine(machine, network, release)
    except errors.QuorateError as error:
        report.add_failure(machine.host, error)
        return
    if previous == release.name:
        state, line = "unchanged", f"already {'runs' if is_running else 'has'} {release.name}"
    else:
        state, line = "upgraded", f"upgraded from {quote_remote(previous)} to {release.name}"
    if not is_running:
        line += "; its node is stopped, and was neither started nor checked"
    report.add_outcome(machine.host, state, line, release=release.name, running=is_running)


def _upgrade_machine(machine: Machine, network: str, release: Release) -> tuple[str, bool]:
    """Upgrade `machine`, and return its previous release and whether its node is running. May raise QuorateError."""
    with open_session(machine.host, machine.directory) as session:
        facts = managed_machines.inspect_machine(session, network, release)
        if not (facts.is_member and facts.current):
            raise errors.NoNetwork("its node is no longer installed", fix=f"run quorate network add {machine.host}")
        managed_machines.install_release(session, facts, release)
        if facts.current != release.name:
            render.note(f"{machine.host}: waiting for its jobs, then restarting")
        outcome = session.request("switch", {"release": release.name}, dict[str, bool])
    if not outcome.get("is_running"):
        return facts.current, False
    # The next machine must not stop before this one can get jobs again.
    if not managed_machines.await_connection(machine.node):
        message = f"it runs {release.name}, but this machine did not reach it within {managed_machines.REACHED_S} s"
        raise errors.WorldError(message, fix="see quorate network members")
    return facts.current, True
