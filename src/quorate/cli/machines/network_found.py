"""`quorate network card | found`: organisations exchange public keys ("cards") and found a network as equals."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from cyclopts import App

from quorate import errors
from quorate.cli.machines.join_setup import SetupOptions, add_runtimes, note_runtimes
from quorate.cli.machines.network_create import note_loopback
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import write_whole
from quorate.home.config import home_folder
from quorate.model.responses.voting_capacity import OPERATORS_MIN

REFUSALS = (errors.AlreadyJoined, errors.InvalidField, errors.PolicyRefused, errors.WorldError)

card_app = App(
    name="card",
    help_epilogue=epilogue(
        "quorate network card north --listen 10.0.0.1:7700 --provider",
        errors.PortTaken,
        errors.MissingEngine,
        errors.UnsupportedMachine,
        *REFUSALS,
    ),
)
found_app = App(
    name="found",
    help_epilogue=epilogue(
        "quorate network found north.card east.card south.card west.card", errors.UnreadableFile, *REFUSALS
    ),
)


@card_app.default
def card(
    operator: str,
    /,
    *,
    listen: str,
    public_host: str = "",
    provider: bool = False,
    runtimes: str | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Create your keys for a jointly founded network, and write their public parts to OPERATOR.card.

    It writes a card, the file that the other founders need for `quorate network found`. If the program cometbft is
    missing, this builds it first, which takes some minutes.

    Parameters
    ----------
    operator
        The name of your organisation.
    listen
        HOST:PORT of this machine. The next three ports are used too.
    public_host
        The address or name that others connect to (default: that of --listen).
    provider
        This machine also runs the jobs of others, from the first block and without an invitation.
    runtimes
        Runtimes to add, such as native,python; none; or auto: native, else python (default: as for node join).
    """
    from quorate.node.deployment.joint_network import CardFile, make_card
    from quorate.node.deployment.validator_keys import run_with_engine

    home = home_folder()
    plan = SetupOptions(runtimes=runtimes).plan(home, runs_programs=provider, as_json=output.json)
    create = partial(make_card, home, operator, listen, public_host, is_provider=provider)
    made, file = run_with_engine(create, None, render.note), f"{operator}.card"
    write_whole(Path(file), CardFile(made, provider).to_bytes(), secret=False, field="card")
    note_loopback(listen)
    foreground.on_interruption(f"interrupted; {file} is written: run the same command again to add the runtimes")
    added = add_runtimes(home, plan.runtimes)
    note_runtimes(added)
    message = f"wrote {file}, which contains no secret\nsend it to the others, then: quorate network found *.card"
    written = {"file": file, "address": made.address, "provider": provider}
    return output.answer(written | {"runtimes": [runtime._asdict() for runtime in added]}, message)


@found_app.default
def found(*cards: Path, threshold: int | None = None, output: OutputOptions = PLAIN) -> int:
    """Found a network in which each organisation validates and governs from the first block.

    All founders run it with the same cards and threshold, and compare the id that it prints. It starts nothing.

    Parameters
    ----------
    cards
        The files from `quorate network card`, including yours, in any order.
    threshold
        How many organisations must approve a decision (default: more than half).
    """
    from quorate.crypto.checkpoints import first_validators, tolerance
    from quorate.crypto.digests import value_digest
    from quorate.node.deployment.joint_network import found_together, read_card_file

    files = [read_card_file(path) for path in cards]
    providers = sorted(one.card.operator for one in files if one.is_provider)
    genesis = found_together(home_folder(), [one.card for one in files], threshold, providers)
    network, needed = value_digest(genesis).hex(), genesis.joining.approvals
    names = sorted(one.card.operator for one in files)
    return output.answer(
        {"network": network, "operators": names, "threshold": needed, "providers": providers},
        f"network {network}",
        f"{needed} of {len(names)} must approve: {', '.join(names)}",
        tolerance(first_validators(genesis)),
        _describe_providers(providers),
        "if each of the others tells you the same id: quorate node start",
    )


def _describe_providers(providers: list[str]) -> str:
    """Return a line that lists the founders that run jobs and states whether they are enough for a vote."""
    listed = f"providers: {', '.join(providers) or 'none'}"
    if len(providers) > OPERATORS_MIN:  # Providers do not vote on their own jobs, so one extra is needed.
        return f"{listed}; jobs can be voted on"
    fix = "invite more after the start, or create the cards with --provider"
    return f"{listed}; a vote needs {OPERATORS_MIN} besides the machine that submits the job, so {fix}"
