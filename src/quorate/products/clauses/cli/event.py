"""`quorate event`: signs an event, and sends it to the agent or writes it to a file to be posted later."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.cli.terminal.output_files import write_whole
from quorate.client.keys.keyring import keyring_of
from quorate.client.user_text.signed_text_files import signatures_path
from quorate.client.wall_clock import now_ms
from quorate.errors import quote_word
from quorate.files.saved_text import read_text
from quorate.home.config import home_folder
from quorate.products.clauses.api.clauses import send_event
from quorate.products.clauses.cli.agent_requests import AgentName, say_next, with_agent
from quorate.products.clauses.rules.events import signed_event
from quorate.texts.signed import ENVELOPE_BYTES_MAX
from quorate.texts.strict_parsers import read_json

EXAMPLE = "quorate event send rain.json --as met-office"
app = App(
    name="event",
    help="Sign and send events, which start the cases of clauses.",
    help_epilogue=epilogue(EXAMPLE, *SYSTEM_ERRORS),
)


@app.command(
    help_epilogue=epilogue(
        EXAMPLE,
        errors.UnreadableFile,
        errors.BadEvent,
        errors.EventConflict,
        errors.QueueFull,
        errors.MissingKey,
        *SYSTEM_ERRORS,
    )
)
def send(file: Path, /, *, did: str = "", agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Sign an event and send it. The same event never starts a second case, so you may always send it again.

    Parameters
    ----------
    file
        A CloudEvent in JSON. Its `time` defaults to the current time. An event that is signed already is sent as it is.
    did
        Sign under this did:web, whose document names your key.
    """
    envelope = _read_envelope(file, did)
    response = with_agent(agent, lambda clauses: clauses.send_event(envelope))
    if output.json:
        render.say_json(response)
        return 0
    for effect in response.effects:
        under = f" under {effect.clause}" if len(response.effects) > 1 else ""
        if effect.outcome == "known":
            render.say(f"known: case {effect.short}{under}")
        else:
            done = f"case {effect.short} started" if effect.case else "no case"
            render.say(f"{response.id}: {effect.reading}: {done}{under}")
            if effect.case:
                say_next(f"quorate case show {effect.short} --watch" + (f" --agent {agent}" if agent else ""))
    return 0


@app.command(
    help_epilogue=epilogue(
        "quorate event sign rain.json --as met-office",
        errors.UnreadableFile,
        errors.BadEvent,
        errors.MissingKey,
    )
)
def sign(
    file: Path,
    /,
    *,
    out: Annotated[Path | None, Parameter(name=("--out", "-o"))] = None,
    did: str = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Sign an event offline, without sending it. Anybody can then post the signed file to the agent's node.

    Parameters
    ----------
    file
        A CloudEvent in JSON. Its `time` defaults to the current time.
    out
        The file to write (default: FILE.signed).
    did
        Sign under this did:web, whose document names your key.
    """
    out = out or signatures_path(file)
    write_whole(out, _read_envelope(file, did, takes_signed=False), secret=False)
    return output.answer(
        {"file": str(out)},
        f"wrote {out}; post it to {send_event.path} at the agent's node, or run quorate event send {out}",
    )


def _read_envelope(file: Path, did: str, *, takes_signed: bool = True) -> bytes:
    fix = "pass one event, with only the data that its clause reads"
    content = read_text(file, "file", ENVELOPE_BYTES_MAX, fix, errors.BadEvent).encode()
    fields = read_json(content, str(file), errors.BadEvent, ENVELOPE_BYTES_MAX)
    if isinstance(fields, dict) and "payloadType" in fields:
        if not takes_signed:
            raise errors.BadEvent(
                "the event is already signed",
                field=str(file),
                fix=f"send it with quorate event send {quote_word(file)}",
            )
        if did:
            raise errors.ContradictoryOptions(
                "the event is already signed, so --did has no effect", field="did", fix="omit --did"
            )
        return content
    sender = keyring_of(home_folder()).identity()
    return signed_event(content, sender, now_ms(), str(file), did).to_bytes()
