"""`quorate witness follow`: runs a witness in the foreground."""

from __future__ import annotations

import dataclasses
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import broken_pipe, foreground, render
from quorate.client.transport.api_client import ApiClient
from quorate.client.user_text.signed_text_files import text_at
from quorate.files.saved_text import read_text
from quorate.home.config import home_folder
from quorate.home.paths import API_SOCKET, is_local
from quorate.model.text_encodings import plain_bytes
from quorate.model.users.access import DoorAddress
from quorate.policy.read import read_policy
from quorate.products.clauses.audit.signed_checkpoints import NOTE_BYTES_MAX, log_point
from quorate.products.clauses.witness.policy import WitnessPolicy, warning_of_operators
from quorate.texts.strict_parsers import time_ms

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.products.clauses.witness.log_follower import Deed

EXAMPLE = (
    "quorate witness follow --clause flood.toml --as auditor\n"
    "quorate witness follow https://office.example:8443 --log-key $KEY \\\n"
    "    --clause flood.toml --policy mine.toml --as auditor"
)
PAGE = epilogue(
    EXAMPLE,
    errors.UnreadableFile,
    errors.InvalidField,
    errors.BadText,
    errors.BadContract,
    errors.NotAllowed,
    errors.MissingKey,
    errors.LogForked,
    *SYSTEM_ERRORS,
)
AUTHORITY_BYTES_MAX = 1 << 20

app = App(
    name="witness",
    help="Act as a witness: follow the audit log of an agent, and approve its payments.",
    help_epilogue=PAGE,
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class FollowOptions:
    """The options that set which clauses and payments a witness approves."""

    log_key: Annotated[str, Parameter(show_default=False)] = ""
    """The public key of the log; required with a URL. Get it from the agent's owner, not through that URL."""
    clause: tuple[Path, ...]
    """A clause that you have read and accept, byte for byte. Repeat it for others, and for each new version."""
    policy: tuple[Path, ...] = ()
    """Your own policy. You object to each step that it refuses, and approve no payment after such a step."""
    compare: tuple[Path, ...] = ()
    """A file in which another witness's checkpoint arrives. It is read again at each poll."""
    no_corrections: bool = False
    """Approve nothing more for an event that was paid, not even the difference after a rewind."""
    trust_sealed: bool = False
    """Accept a clause that does not fix its private files by a digest, or hides them from you. The agent's owner can
    then choose the amount, up to the cap."""
    trust_providers: bool = False
    """Accept a new clause that lists no operators. The agent's owner can then choose the providers and the result."""
    trust_event: tuple[str, ...] = ()
    """The digest of an event that you know to be true, although the ledger has replaced its sender's keys."""
    end_cover: bool = False
    """Consent to the end of the cover once its term is over and the log shows nothing due. First ask the receiver
    whether an event is missing from the log."""
    since: Annotated[str, Parameter(show_default=False)] = ""
    """Approve nothing for events that the clause would have rejected as too old at this time, such as
    2026-03-01T00:00:00Z (default: your first start)."""
    authority: Annotated[Path | None, Parameter(show_default=False)] = None
    """A PEM file of CA certificates for the node's HTTPS (default: those of the system)."""


@app.command(help_epilogue=PAGE)
def follow(
    url: Annotated[str, Parameter(show_default=False)] = "", /, *, options: FollowOptions, output: OutputOptions = PLAIN
) -> int:
    """Follow an agent's log until interrupted: cosign it, object to steps, and approve payments from your account.

    It prints one line for each action. It exits by itself only when it has evidence that the log has forked.

    Parameters
    ----------
    url
        The agent's node: https://HOST:PORT, or unix:PATH on this machine. On a localnet, omit it to follow
        your own agent.
    """
    url, log_key = _resolve_log(url, options.log_key)
    witness_policy = _witness_policy(options, log_key)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    foreground.on_interruption("the witness has stopped; it continues from here when you start it again")
    return foreground.with_client(
        lambda client: broken_pipe.while_read(_follow(client, url, witness_policy, options, output))
    )


def _resolve_log(url: str, log_key: str) -> tuple[str, str]:
    """Return the URL and log key to follow. Only on a localnet, where one person runs all parties, may the key come
    from the agent itself. Elsewhere, a key that the agent reports proves nothing."""
    from quorate.products.clauses.cli.audit import with_audits

    if url and log_key:
        return url, log_key
    if url:
        raise errors.InvalidField(
            "a URL was passed without the public key of its log",
            field="log-key",
            fix="ask the agent's owner for the output of `quorate audit key`, and pass it as --log-key",
        )
    if not is_local(str(home := home_folder())):
        raise errors.InvalidField(
            "the URL of the node to follow is missing",
            field="URL",
            fix="pass the URL of the agent's node, and --log-key",
        )
    return f"unix:{home / API_SOCKET}", log_key or with_audits("", lambda audits: audits.log()).key


def _witness_policy(options: FollowOptions, log_key: str) -> WitnessPolicy:
    from quorate.products.clauses.cli.editions import policy_with_edition
    from quorate.products.clauses.rules.parser import read_clause

    log_point(log_key)
    clauses = [read_clause(text_at(path), str(path)) for path in options.clause]
    policies = tuple(read_policy(policy_with_edition(path, text_at(path)), str(path)) for path in options.policy)
    accepted = {one.digest: one for one in clauses}
    return WitnessPolicy(
        log_key,
        accepted,
        policies,
        not options.no_corrections,
        trusts_sealed=options.trust_sealed,
        trusts_providers=options.trust_providers,
        ends_covers=options.end_cover,
        trusted_events=options.trust_event,
    )


async def _follow(
    client: Client, url: str, witness_policy: WitnessPolicy, options: FollowOptions, output: OutputOptions
) -> int:
    from quorate.products.clauses.witness.log_follower import Deed
    from quorate.products.clauses.witness.wiring import run_witness, witness_folder

    pem = read_text(options.authority, "authority", AUTHORITY_BYTES_MAX) if options.authority else ""
    api = ApiClient(DoorAddress(url, authority=pem))
    since_ms = time_ms(options.since, "since", errors.InvalidField) if options.since else None
    await _check_covers(client, witness_policy)
    witness_policy = dataclasses.replace(witness_policy, trust=client.policies.trust)
    if not output.json:
        render.note(f"your checkpoint and any evidence are kept in {witness_folder(client, witness_policy.log_key)}")
    members = await client.members()
    for clause in witness_policy.clauses.values():
        if warning := warning_of_operators(clause, members):
            _show(Deed("warning", "", warning), output)
    async with api:
        await run_witness(
            client,
            api,
            witness_policy,
            lambda deed: _show(deed, output),
            lambda: _peers(options.compare),
            since_ms,
        )
    return 0


async def _check_covers(client: Client, witness_policy: WitnessPolicy) -> None:
    from quorate.products.clauses.client.covers import read_cover

    for clause in witness_policy.clauses.values():
        cover = await read_cover(client, clause.steps[-1].contract)
        if mismatch := cover.key_mismatch(clause.steps[-1]):
            raise errors.BadText(
                mismatch, field=clause.id, fix="ask for a version of the clause that matches its cover"
            )
        if cover.terms.seat_of(client.parties.requester) is None:
            message = f"the cover of {clause.id} does not list your key as a witness"
            raise errors.NotAllowed(message, field="as", fix="pass --as NAME with a key that the cover lists")


def _peers(paths: tuple[Path, ...]) -> dict[str, bytes]:
    """Read the other witnesses' checkpoints, skipping files that do not exist yet."""
    found = {}
    for path in (path for path in paths if path.is_file()):
        with path.open("rb") as file:
            found[f"the checkpoint in {path}"] = plain_bytes(file.read(NOTE_BYTES_MAX + 1))
    return found


def _show(action: Deed, output: OutputOptions) -> None:
    if output.json:
        render.say_json_line(action)
    else:
        render.say(f"{action.kind:<9} " + (f"case {action.case[:8]}: " if action.case else "") + action.text)
