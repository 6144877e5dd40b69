"""`quorate credential`: issues, presents, checks and revokes credentials, and audits nodes."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.endpoints import admission
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import broken_pipe, foreground, render
from quorate.cli.terminal.output_files import require_place, write_whole
from quorate.client.credentials.store import CredentialStore
from quorate.client.keys.keyring import pseudonym_keyring
from quorate.credentials.token_parser import read_credential
from quorate.files.private import world_error
from quorate.files.saved_text import read_bytes, read_text
from quorate.home.config import home_folder
from quorate.model.responses.credential_views import CREDENTIAL_DAYS, CredentialKind, CredentialView, IssuerPapers
from quorate.model.users.grant import DID, did_of
from quorate.texts.strict_parsers import time_ms

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.credentials.known_answer_audit import NodeAudit
    from quorate.client.drafting.builder import Builder

EXAMPLE = "quorate credential issue node provider-1 --claim region=TG --claim owner=Lome"
FILE_BYTES_MAX = 1 << 30
REFUSED = (errors.BadCredential, errors.RevokedCredential, errors.InvalidField, errors.MissingExtra)
OutFile = Annotated[Path | None, Parameter(name=("--out", "-o"))]

app = App(
    name="credential",
    help="Issue, check and revoke signed claims about a node, a person, a program or a model.\n\nA policy or a clause "
    "lists the issuers that it trusts. Checks work offline.",
    help_epilogue=epilogue(f"{EXAMPLE}\nquorate credential present ID --claim region", *REFUSED),
)


def _credential_store() -> CredentialStore:
    return CredentialStore()


def _read_text(path: Path) -> str:
    """Read a DID document or a token. Whitespace is removed from a token, because email may have wrapped it."""
    text = read_text(path, "file", 128 * 1024, error=errors.BadCredential).strip()
    return text if text.startswith("{") else "".join(text.split())


def _given(credential: str) -> str:
    """Return a credential id unchanged. Treat anything else as a path, and return the credential in that file."""
    if re.fullmatch("[0-9a-f]{1,16}", credential):
        return credential
    read_credential(text := _read_text(Path(credential)))
    return text


def _write(out: Path | None, text: str, *, secret: bool) -> None:
    if out is not None:
        write_whole(out, text.strip().encode() + b"\n", secret=secret)


def _require_place(*places: Path | None) -> None:
    for place in filter(None, places):
        require_place(place)


def _did_of(kind: str, name: str) -> str:
    if name.startswith("did:"):
        return name
    if kind == "person":
        return did_of(pseudonym_keyring(home_folder(), name).identity().node_id)
    members = (one for one in foreground.ask(admission.members, None) if one.state != "removed")
    found = [one.id for one in members if one.name == name or (len(name) >= 8 and one.id.startswith(name))]
    if len(found) != 1:
        message = f"{len(found)} nodes are named {name[:64]!a}, but a credential must be about exactly one"
        raise errors.UnknownAccount(message, field="subject", fix="use a name or an id from quorate network members")
    return DID + found[0]


def _claims(pairs: Sequence[str]) -> dict[str, str]:
    claims: dict[str, str] = {}
    for name, sign, value in (pair.partition("=") for pair in pairs):
        if not sign or name in claims:
            raise errors.InvalidField(
                f"the claim {name[:40]!a} has no value, or was given twice",
                field="claim",
                limit="NAME=VALUE, each name once",
            )
        claims[name] = value
    return claims


def _day(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d}"


def _shown(view: CredentialView) -> str:
    return ", ".join(f"{name}={value}" for name, value in view.claims.items()) or "none"


def _say(view: CredentialView, first: str, output: OutputOptions) -> int:
    if output.json:
        render.say_json(view)
        return 0
    render.say(f"credential {view.id} {first}")
    render.say(f"{view.kind:<9}{view.subject}")
    render.say(f"claims   {_shown(view)}")
    render.say(f"issuer   {view.issuer}")
    render.say(f"until    {_day(view.expires_ms)}")
    return 0


@app.command(
    help_epilogue=epilogue(
        f"{EXAMPLE}\nquorate credential issue model flood.py --claim checked_by=university", *REFUSED, *SYSTEM_ERRORS
    )
)
def issue(
    kind: CredentialKind,
    subject: str,
    /,
    *,
    claim: Sequence[str] = (),
    days: int = CREDENTIAL_DAYS,
    out: OutFile = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Sign claims about a node, a person or a file. This machine keeps a copy.

    Parameters
    ----------
    kind
        What the subject is. With consent, you allow a use of your own data.
    subject
        The name of a node or of a pseudonym, or a did:quorate. For the other kinds, a file.
    claim
        NAME=VALUE; repeat it for each claim. The credential's holder can hide each claim.
    days
        How long the credential is valid, in days.
    out
        Also write it to this file, for its holder.
    """
    _require_place(out)
    named = _did_of(kind, subject) if kind in ("node", "person") else read_bytes(Path(subject), "file", FILE_BYTES_MAX)
    view = _credential_store().issue(kind, named, _claims(claim), days)
    _write(out, view.text, secret=True)
    return _say(view, "is issued", output)


@app.command(help_epilogue=epilogue("quorate credential show\nquorate credential show ID --at 2027-03-01", *REFUSED))
def show(
    credential: str | None = None,
    /,
    *,
    issuer: Sequence[str] = (),
    at: str | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Check one credential, or list those of this machine.

    Parameters
    ----------
    credential
        The credential's id or file. The command fails if the credential is invalid.
    issuer
        Accept only this issuer. Without it, anybody may have issued the credential.
    at
        Check it as of this time, not now.
    """
    store = _credential_store()
    if credential is not None:
        text = store.text(_given(credential))
        view = store.check(
            text,
            issuer or [read_credential(text).fields.iss],
            None if at is None else time_ms(at, "at", errors.InvalidField),
        )
        return _say(view, f"was valid at {at}" if at else "is valid", output)
    if issuer or at is not None:
        raise errors.ContradictoryOptions(
            "--issuer and --at apply only when you check a single credential",
            field="issuer" if issuer else "at",
            fix="pass the credential's id or file",
        )
    views = list({one.id: one for one in (*store.issued(), *store.held())}.values())
    rows = [
        (one.id, one.kind, one.subject.rpartition(":")[2][:12], _shown(one), one.fault or "is valid") for one in views
    ]
    titles = ("credential", "kind", "subject", "claims", "now")
    return output.table(
        {"credentials": views}, titles, rows, "no credentials; create one with quorate credential issue"
    )


@app.command(help_epilogue=epilogue("quorate credential present ID --claim region", *REFUSED))
def present(
    credential: str, /, *, claim: Sequence[str] = (), out: OutFile = None, output: OutputOptions = PLAIN
) -> int:
    """Show some claims of a credential, and hide the others.

    If the credential is about a provider on this machine, that provider presents it in its offers.

    Parameters
    ----------
    credential
        The credential's id or file.
    claim
        The name of a claim to show; repeat it for each claim.
    out
        Write the presentation to this file.
    """
    _require_place(out)
    view = _credential_store().present(_given(credential), claim)
    _write(out, view.text, secret=False)
    where = "; the offers of that node name it, if the node is on this machine" if view.kind == "node" else ""
    return _say(view, f"is presented{where}", output)


@app.command(help_epilogue=epilogue("quorate credential export ID --claim region -o credential.json", *REFUSED))
def export(
    credential: str,
    /,
    *,
    out: Annotated[Path, Parameter(name=("--out", "-o"))],
    claim: Sequence[str] = (),
    output: OutputOptions = PLAIN,
) -> int:
    """Write a credential that you have issued as a W3C Verifiable Credential, for verifiers without Quorate.

    Parameters
    ----------
    credential
        The credential's id or file.
    out
        Write it to this file.
    claim
        The name of a claim to include; repeat it for each claim. The holder cannot hide these.
    """
    _require_place(out)
    _write(out, _credential_store().export_w3c(_given(credential), claim), secret=True)
    names = sorted(set(claim))
    return output.answer(
        {"file": str(out), "claims": names},
        f"wrote {out}; claims: {', '.join(names) or 'none'}",
        "Verifiers also need your status lists: quorate credential issuer --w3c-status-lists DIRECTORY",
    )


def _write_w3c_status_lists(directory: Path) -> None:
    files = _credential_store().export_w3c_status_lists()
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise world_error(error, directory, "creating") from None
    for name, text in files.items():
        _write(directory / name, text, secret=False)


def _report(published: IssuerPapers, change: str, out: Path | None, output: OutputOptions) -> int:
    _write(out, published.status_list, secret=False)
    how = f"quorate credential add {out}" if out else "quorate credential issuer --status-list FILE writes it"
    return output.answer(
        published, f"{change} on this machine", f"Other machines learn it from the new status list: {how}"
    )


@app.command(help_epilogue=epilogue("quorate credential revoke ID -o status.jwt", *REFUSED))
def revoke(credential: str, /, *, suspend: bool = False, out: OutFile = None, output: OutputOptions = PLAIN) -> int:
    """Revoke a credential that you have issued, permanently.

    Parameters
    ----------
    credential
        The credential's id.
    suspend
        Only suspend it, until `quorate credential resume`.
    out
        Write the new status list, which tells verifiers what is revoked or suspended, to this file.
    """
    _require_place(out)
    published = _credential_store().set_status(credential, "suspended" if suspend else "revoked")
    return _report(published, f"{credential} is {'suspended' if suspend else 'revoked'}", out, output)


@app.command(help_epilogue=epilogue("quorate credential resume ID", *REFUSED))
def resume(credential: str, /, *, out: OutFile = None, output: OutputOptions = PLAIN) -> int:
    """Make a suspended credential valid again.

    Parameters
    ----------
    credential
        The credential's id.
    out
        Write the new status list, which tells verifiers what is revoked or suspended, to this file.
    """
    _require_place(out)
    return _report(_credential_store().set_status(credential, "valid"), f"{credential} is not suspended", out, output)


@app.command(help_epilogue=epilogue("quorate credential add did.json status.jwt", *REFUSED, errors.UnreadableFile))
def add(file: Path, /, *more: Path, output: OutputOptions = PLAIN) -> int:
    """Import DID documents, status lists or credentials. A DID document is unsigned: get it from its owner.

    Parameters
    ----------
    file
        A file to import. List an issuer's DID document before its other files.
    more
        Further files.
    """
    store = _credential_store()
    added = [store.add(_read_text(path).encode()) for path in (file, *more)]
    if output.json:
        render.say_json({"added": added})
    else:
        for line in added:
            render.say(f"added: {line}")
    return 0


@app.command(help_epilogue=epilogue("quorate credential drop ID", errors.InvalidField))
def drop(credential: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Delete this machine's copy of a credential, and stop presenting it. It is not revoked.

    Parameters
    ----------
    credential
        The credential's id.
    """
    name = _credential_store().drop(credential)
    return output.answer(
        {"dropped": name}, f"credential {name} is dropped. Anyone who has seen it may still have a copy."
    )


@app.command(
    name="issuer",
    help_epilogue=epilogue(
        "quorate credential issuer\nquorate credential issuer --web did:web:insurer.example --document did.json",
        *(*REFUSED, errors.ContradictoryOptions, errors.MissingKey),
    ),
)
def own_name(
    *,
    web: str = "",
    rotate: bool = False,
    revoke_key: str = "",
    document: Path | None = None,
    status_list: Path | None = None,
    w3c_status_lists: Annotated[Path | None, Parameter(name="--w3c-status-lists")] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Print your name as an issuer, for policies and clauses. Write the files that other machines need.

    Parameters
    ----------
    web
        Use this did:web as your name. You can then also sign clauses and events under it.
    rotate
        Sign with a new key from now on. What the old one has signed stays valid.
    revoke_key
        Revoke a stolen key of your DID document, such as key-1. Everything that it signed becomes invalid.
    document
        Write your DID document to this file.
    status_list
        Write your newest status list to this file.
    w3c_status_lists
        Write the status lists of exported credentials into this directory.
    """
    _require_place(document, status_list)
    published = _credential_store().issuer(web=web, rotate=rotate, revoke_key=revoke_key)
    if document and not published.document:
        raise errors.InvalidField(
            "an issuer with a did:key name has no DID document", field="document", fix="omit --document, or pass --web"
        )
    _write(document, published.document, secret=False)
    _write(status_list, published.status_list, secret=False)
    if w3c_status_lists is not None:
        _write_w3c_status_lists(w3c_status_lists)
    return output.answer(published, published.issuer)


def _say_audit(found: NodeAudit, output: OutputOptions) -> None:
    if output.json:
        render.say_json_line(found)
        return
    job = f" (job {render.short(found.job)})" if found.job else ""
    render.say(f"{found.name}: {found.found}{job}" + (f": {found.detail}" if found.detail else ""))
    if found.suspended:
        render.say(f"suspended on this machine: {', '.join(found.suspended)}")


@app.command(
    help_epilogue=epilogue(
        "quorate credential audit sales.py --file sales.csv --every 3600",
        *(errors.WrongResult, errors.JobFailed, errors.InvalidField, errors.MissingExtra, *SYSTEM_ERRORS),
        done="the provider's result was correct",
    )
)
def audit(
    program: Path,
    /,
    *,
    file: Sequence[str] = (),
    node: str = "",
    every: float | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Send a provider an ordinary job whose result this machine knows. A wrong result suspends its credentials.

    Parameters
    ----------
    program
        A module or a Python script like those of real jobs. Its standard input is a random number.
    file
        A file that the program reads.
    node
        The provider (default: one is drawn among those with a credential of yours).
    every
        Repeat the audit at random times, this many seconds apart on average (default: audit once).
    """
    from quorate.client.credentials.known_answer_audit import audits, challenge
    from quorate.client.drafting.request_to_job import RunRequest, builder_of

    if every is not None and not 0 < every < 1e9:
        raise errors.InvalidField(
            f"{every} is not a valid interval",
            field="every",
            limit="more than 0 seconds",
            fix="pass a number of seconds such as 3600",
        )
    store, did = _credential_store(), node and _did_of("node", node)

    async def work(client: Client) -> int:
        def job() -> Builder:
            return builder_of(RunRequest(program=program, files=file, inputs=[challenge()]))

        async for found in audits(client, store, job, every or 1, did):
            _say_audit(found, output)
            if every is None:
                return {"right": 0, "wrong": _code(errors.WrongResult)}.get(found.found, _code(errors.JobFailed))
        return 0

    return foreground.with_client(work if every is None else lambda client: broken_pipe.while_read(work(client), 0))


def _code(kind: type[errors.QuorateError]) -> int:
    from quorate.api.error_codes import TABLE

    return TABLE[kind].exit_code
