"""`quorate api`: serves a local HTTP API through which other programs run scripts and models, until interrupted."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.api.runs_description import PORT, RUNS
from quorate.cli import products
from quorate.cli.dashboard import check_port
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.files.keys import read_secret, write_secret
from quorate.home.config import home_folder

if TYPE_CHECKING:
    from quorate.client.client import Client

KEY_FILE = "api.key"

app = App(
    name="api",
    help_epilogue=epilogue(
        "quorate api\nquorate api --port 0 --json",
        errors.InvalidField,
        errors.MissingKey,
        errors.PortTaken,
        *SYSTEM_ERRORS,
    ),
)


@app.default
def api(*, port: int = PORT, output: OutputOptions = PLAIN) -> int:
    """Serve a local HTTP API that runs scripts, and an OpenAI-compatible API for models.

    This process encrypts and signs each job. Anyone with the printed API key can spend your credits and read the
    results of uploaded scripts. The key stays the same until you delete api.key from your Quorate home directory.

    Parameters
    ----------
    port
        The port to listen on at 127.0.0.1; 0 picks a free one.
    """
    check_port(port)
    return foreground.with_client(lambda client: _serve(client, port, output), is_server=True)


async def _serve(client: Client, port: int, output: OutputOptions) -> int:
    from quorate.api.uvicorn_server import answer_on
    from quorate.client.runs_api import RunsApi
    from quorate.node.deployment.tcp_listener import listen_tcp

    sold = [model.name for model in await client.models.sold()]
    with listen_tcp(f"127.0.0.1:{port}", field="port") as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        url = f"{address}/v1"
        key = _key()
        foreground.on_interruption("the API has stopped; your jobs keep running")
        if output.json:
            render.say_json_line({"base_url": url, "api_key": key, "models": sold})
        else:
            render.say(f"export OPENAI_BASE_URL={url} OPENAI_API_KEY={key}")
            curl = f'curl -H "Authorization: Bearer $OPENAI_API_KEY" {address}{RUNS}'
            render.note_field("scripts", f"{curl} -F program=@script.py -F file=@data.csv")
            render.note_field(
                "models",
                ", ".join(sold) or "no provider offers a model yet; quorate function list shows the known ones",
            )
            render.note_field("names", "OpenAI's model and voice names are mapped to these; Ctrl-C stops the API")
        await answer_on(listener, RunsApi(client, key, products.http_api(client, key)))
    return 0


def _key() -> str:
    path = home_folder() / KEY_FILE
    if not path.exists():
        write_secret(path, secrets.token_bytes(24))
    return read_secret(path).hex()
