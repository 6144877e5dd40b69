"""The commands that fetch what a job produced: `quorate result`, `logs` and `receipt`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import Parameter

from quorate import errors
from quorate.cli import render
from quorate.cli.ends import program_error
from quorate.cli.everywhere import PLAIN, OutputOptions
from quorate.cli.foreground import with_client
from quorate.cli.help_pages import ENDED, FOUND, WORLD, epilogue
from quorate.doors.problems import exit_code

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.elements import Element
    from quorate.client.results import Result
    from quorate.model.views import JobView

JobArgument = Annotated[str, Parameter(show_default=False)]
RECEIPT = Path("receipt.json")
RESULT_PAGE = epilogue(
    "quorate result 3fa41b2c --decrypt\nquorate result 3fa41b2c --decrypt --out result.json",
    *FOUND,
    errors.NotFinished,
    errors.MissingKey,
    errors.WrongKey,
    errors.ResultGone,
    *ENDED,
    *WORLD,
)
LOGS_PAGE = epilogue(
    "quorate logs 3fa41b2c",
    *FOUND,
    errors.NotFinished,
    errors.MissingKey,
    errors.WrongKey,
    errors.ResultGone,
    *ENDED,
    *WORLD,
)
RECEIPT_PAGE = epilogue(
    "quorate receipt 3fa41b2c --out receipt.json\nquorate verify receipt.json",
    *FOUND,
    errors.NotFinished,
    errors.DiskFull,
    *WORLD,
)


def result(job: JobArgument, *, decrypt: bool = False, out: Path | None = None, output: OutputOptions = PLAIN) -> int:
    """Print the result of a job: exactly the bytes that the program wrote. For an array, print the output of each run
    on a line.

    A private result is sealed. Add --decrypt to open it on this machine, with the key in your own files.

    Parameters
    ----------
    job
        The job id, or its beginning.
    decrypt
        Open a private result. Without this option, a private job only shows where its sealed copies are.
    out
        Write the result to this file (mode 0600) instead of standard output.
    """

    async def work(client: Client) -> int:
        view = await client.status(job)
        if view.private and not decrypt:
            if out is not None:
                raise errors.InvalidField("the result is sealed", field="out", fix="add --decrypt")
            return await _print_sealed(view, output)
        return give(await client.result(view.job), view, out, output)

    return with_client(work)


async def _print_sealed(view: JobView, output: OutputOptions) -> int:
    """Shows where the sealed copies are. It opens nothing and needs no key."""
    from quorate.cli.sealed_copies import sealed_copies

    copies = await sealed_copies(view.job)
    if output.json:
        render.say_json({"job": view.job, "sealed": True, "copies": copies})
        return 0
    render.say(f"sealed result, {render.plural(len(copies), 'copy')} at your node:")
    rows = [(render.short(copy["member"]), copy["blob"], render.size(copy["bytes"])) for copy in copies]
    render.say_table(("member", "blob (BLAKE3)", "size"), rows)
    render.note(f"to open it: quorate result {render.short(view.job)} --decrypt")
    return 0


def give(found: Result, view: JobView, out: Path | None, output: OutputOptions) -> int:
    """Prints or writes the plaintext. If the program failed, its output comes first and the error after it."""
    from quorate.cli.files_out import write_whole

    parts = found.elements()
    plaintext = b"".join(map(_line, parts)) if view.elements > 1 else found.decrypt()
    error = _bad_end(found, view, parts)
    if out is not None:
        write_whole(out, plaintext, secret=True)
    if output.json:
        written = None if out is None else {"out": str(out), "bytes": len(plaintext)}
        render.say_json(_opened(found, view, parts, written))
        return 0 if error is None else exit_code(error)
    if out is not None:
        render.note(f"wrote {out}, {render.size(len(plaintext))}")
    else:
        render.say_bytes(plaintext)
    if error is not None:
        raise error
    return 0


def _line(part: Element) -> bytes:
    """The output of one run as one line. A newline at its end is not doubled."""
    return part.written.removesuffix(b"\n") + b"\n"


def _bad_end(found: Result, view: JobView, parts: tuple[Element, ...]) -> errors.JobFailed | None:
    from quorate.model.media import is_of_media

    if found.ok:
        if all(is_of_media(part.written, view.output_media) for part in parts):
            return None
        return errors.JobFailed(f"the result is no {view.output_media}", field="job", fix="ask the program's author")
    if len(parts) == 1:
        return program_error(view, found.status, found.exit_code)
    bad = [part for part in parts if not part.ok]
    first = bad[0].error
    assert first is not None
    said = f"{len(bad)} of {len(parts)} elements ended badly: {first.message}"
    return errors.JobFailed(said, field="job", fix="--json shows how each of them ended")


def _opened(found: Result, view: JobView, parts: tuple[Element, ...], written: dict[str, Any] | None) -> dict[str, Any]:
    """The result as data for JSON. `written` describes the file that has the output; without it, the output is here."""
    job = {"job": found.job, "state": view.state, "status": found.status, "media_type": view.output_media}
    spent = {"elapsed_ms": view.elapsed_ms, "paid_micro": found.paid_micro if view.settled else None}
    ends = [{"exit_code": part.exit_code, **(_output(part) if written is None else {})} for part in parts]
    if view.elements > 1:
        elements = [{"status": part.status, **end} for part, end in zip(parts, ends, strict=True)]
        return {**job, "elements": elements, **(written or {}), **spent}
    return {**job, **ends[0], **(written or {}), **spent}


def _output(part: Element) -> dict[str, str | None]:
    from base64 import b64encode

    try:
        text = part.written.decode()
    except UnicodeDecodeError:
        text = None
    return {"output": text, "output_base64": b64encode(part.written).decode()}


def logs(job: JobArgument, *, output: OutputOptions = PLAIN) -> int:
    """Print what the program wrote to standard error; for an array, one run after the other. Only you can read the log
    of a private job.

    Parameters
    ----------
    job
        The job id, or its beginning.
    """

    async def work(client: Client) -> int:
        view = await client.status(job)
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


def receipt(
    job: JobArgument,
    *,
    out: Annotated[Path, Parameter(allow_leading_hyphen=True)] = RECEIPT,
    output: OutputOptions = PLAIN,
) -> int:
    """Write the receipt of a job to a file. Anyone can verify it offline.

    Parameters
    ----------
    job
        The job id, or its beginning.
    out
        The file to write; - is standard output. The receipt holds no secret.
    """
    from quorate.cli.files_out import write_whole
    from quorate.receipt.verify import to_json

    async def work(client: Client) -> int:
        view = await client.status(job)
        data = to_json(await client.receipt(view.job))
        if str(out) == "-":
            render.say_bytes(data)
            return 0
        write_whole(out, data, secret=False)
        if output.json:
            render.say_json({"job": view.job, "receipt": str(out), "bytes": len(data), "settled": view.settled})
            return 0
        render.say(f"wrote {out}, {render.size(len(data))}")
        if not view.settled:
            render.note("the job is not settled yet: ask again for a receipt that shows the payment")
        render.note(f"next: quorate verify {out}")
        return 0

    return with_client(work)
