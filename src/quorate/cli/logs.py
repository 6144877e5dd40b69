"""`quorate logs`: what a program wrote to standard error."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from quorate import errors
from quorate.cli import render
from quorate.cli.everywhere import PLAIN, OutputOptions
from quorate.cli.foreground import with_client
from quorate.cli.help_pages import ENDED, FOUND, WORLD, epilogue
from quorate.cli.naming import JobArgument, job_named

if TYPE_CHECKING:
    from quorate.client.client import Client

LOGS_PAGE = epilogue(
    "quorate logs\nquorate logs 3fa41b2c",
    *FOUND,
    errors.NotFinished,
    errors.MissingKey,
    errors.WrongKey,
    errors.ResultGone,
    *ENDED,
    *WORLD,
)


def logs(job: JobArgument = None, *, output: OutputOptions = PLAIN) -> int:
    """Print what the program wrote to standard error; for an array, one run after the other. Only you can read the log
    of a private job."""

    async def work(client: Client) -> int:
        view = await job_named(client, job)
        logs = await client.element_logs(view.job)
        if output.json:
            render.say_json({"job": view.job, **_logs(logs)})
        elif not any(logs):
            render.note("the program wrote nothing to standard error")
        for place, data in enumerate(() if output.json else logs):
            if data and len(logs) > 1:
                render.say(f"element {place}:")
            render.say_bytes(data if len(logs) == 1 or not data else data.removesuffix(b"\n") + b"\n")
        return 0

    return with_client(work)


def _logs(logs: tuple[bytes, ...]) -> dict[str, Any]:
    texts = [data.decode(errors="replace") for data in logs]
    return {"logs": texts} if len(texts) > 1 else {"log": texts[0]}
