"""`quorate grant`: lets another user of the same node use a job, a result, a blob, a data set or a function."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli.jobs.job_ids import client_of_job
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.model.users.grant import DID, GRANT_DAYS, GrantKind, GrantView, did_of

if TYPE_CHECKING:
    from quorate.client.client import Client

EXAMPLE = "quorate grant add JOB --to did:quorate:ID --days 7"
STAYS = "Anything already read cannot be taken back."
MAY = {
    "job": "watch job {}, but not its result",
    "result": "read the result and log of job {}, but not its input",
    "blob": "read and use blob {}",
    "data": "read and use data set {}",
    "function": "call {}",
}

app = App(
    name="grant",
    help="Give another person access to a result, job, blob, data set or function.",
    help_epilogue=epilogue(f"{EXAMPLE}\nquorate grant list", errors.UnknownAccess, *SYSTEM_ERRORS),
)


@app.command(
    help_epilogue=epilogue(
        f"{EXAMPLE}\nquorate grant add CONTRACT.register --kind function --to did:quorate:ID",
        *(
            errors.InvalidField,
            errors.UnknownJob,
            errors.MissingKey,
            errors.NotAllowed,
            errors.UnknownAccess,
            *SYSTEM_ERRORS,
        ),
    )
)
def add(
    what: str, /, *, to: str, days: int = GRANT_DAYS, kind: GrantKind = "result", output: OutputOptions = PLAIN
) -> int:
    """Give one person who uses the same node access to one thing.

    Parameters
    ----------
    what
        A job id, the digest of a blob (a stored file), the name of a data set, or CONTRACT.FUNCTION.
    to
        The person's id, which `quorate key show` prints for them.
    days
        How many days the grant lasts, at most 365.
    kind
        What kind of thing WHAT is. With job, the person sees the job's progress, but not its result or log.
    """

    async def work(client: Client) -> int:
        if kind in ("result", "job") and client_of_job(what):
            message = "this job was paid anonymously with a ticket or a note, and a grant would link it to you"
            raise errors.PolicyRefused(message, field="job", fix="send the result to that person yourself")
        view = await client.grants.add(what, to, days=days, kind=kind)
        if output.json:
            render.say_json(view)
        else:
            render.say(f"{_short(view.to)} can {MAY[view.kind].format(_thing(view))}, until {_until(view)}")
            if kind == "data":
                render.say(f"That person runs: quorate data take {view.id[:12]} {what}")
            render.say(f"{STAYS} To end it sooner: quorate grant remove {view.id[:12]}")
        return 0

    return foreground.with_client(work)


@app.command(name="list", help_epilogue=epilogue("quorate grant list", *SYSTEM_ERRORS))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """List the grants that your tenant has given, and those that you have received."""

    async def work(client: Client) -> int:
        views = await client.grants.list()
        own = did_of(client.parties.requester)
        rows = [
            (one.id[:12], one.kind, _thing(one), _short(one.owner, own), _short(one.to, own), _until(one))
            for one in views
        ]
        titles = ("grant", "kind", "of", "from", "to", "until")
        return output.table({"grants": views}, titles, rows, "there are no grants; quorate grant add creates one")

    return foreground.with_client(work)


@app.command(help_epilogue=epilogue("quorate grant remove GRANT", errors.UnknownAccess, *SYSTEM_ERRORS))
def remove(grant: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Revoke a grant. Anything already read cannot be taken back.

    Parameters
    ----------
    grant
        The id of the grant, from `quorate grant list`.
    """
    view = foreground.with_client(lambda client: client.grants.remove(grant))
    return output.answer(view, f"grant {view.id[:12]} has ended. {STAYS}")


def _short(did: str, own: str = "") -> str:
    return "you" if did == own else did.removeprefix(DID)[:12]


def _thing(view: GrantView) -> str:
    return f"{view.object[:12]}.{view.function}".rstrip(".")


def _until(view: GrantView) -> str:
    return f"{datetime.fromtimestamp(view.expires_ms / 1000, UTC).astimezone():%Y-%m-%d %H:%M}"
