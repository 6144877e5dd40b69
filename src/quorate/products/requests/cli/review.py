"""`quorate request review`: serves the web page on which a checker decides which outputs to release. It shows a *held
run* (a run on the real data, not yet released), or an *INTERNAL file* (a draft answer that needs more signatures)."""

import os
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.bundle.signatures import did_of_key
from quorate.cli.dashboard import check_port, serve_pages
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import foreground
from quorate.cli.verify_request import refuse_options
from quorate.dashboard.sign_in import BrowserSession
from quorate.products.requests.client.answers import open_internal, require_zip_place
from quorate.products.requests.client.held_runs import HeldRun, open_held
from quorate.publishing.signing_key import load_signing_key

review_app = App(
    name="review",
    help_epilogue=epilogue(
        "quorate request review\nquorate request review 7c1e --out answer.zip\n"
        "quorate request review INTERNAL-answer.zip",
        errors.InvalidField,
        errors.BadBundle,
        errors.PortTaken,
    ),
)


@review_app.default
def review(
    run: Annotated[str, Parameter(help="The id of a held run, or the file from another checker (default: all).")] = "",
    /,
    *,
    out: Annotated[Path | None, Parameter(help="The zip to write the answer to (default: answer-DIGEST.zip).")] = None,
    port: Annotated[int, Parameter(help="The port to listen on at 127.0.0.1; 0 picks a free one.")] = 0,
    output: OutputOptions = PLAIN,
) -> int:
    """Review a request and its outputs in a browser, and release or refuse each file.

    It needs no node and no network. The printed address works once, within 60 seconds. Press Enter to get a new one.
    """
    from quorate.products.requests.dashboard.review import COMMAND, build_review_app

    check_port(port)
    target = _open_target(run, out) if run else None
    if out and not target:
        raise errors.ContradictoryOptions("--out is for the answer to one request", field="out", fix="add the run's id")
    if out:
        require_zip_place(out)
    session = BrowserSession(command=COMMAND)
    pages = build_review_app(session, target, out)
    foreground.on_interruption("the review page has stopped")
    return foreground.run(lambda: serve_pages(pages, session, port, output, "the page"), is_server=True)


def _open_target(run: str, out: Path | None) -> HeldRun | Path:
    if run.isalnum() and not os.path.lexists(run):
        return open_held(run)
    owner = open_internal(Path(run)).decision.description.owner
    if out and did_of_key(load_signing_key()) != owner:
        refuse_options(["out"], "a further checker signs the file in place, and the owner writes the answer")
    return Path(run).absolute()
