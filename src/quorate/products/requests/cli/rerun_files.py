"""`quorate rerun` of a request on its mock data, or of an answer on the real files with its *opening* (seed, salts)."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.bundle.writer import write_bundle
from quorate.cli.options.bundle_options import InputOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.verify_request import refuse_options
from quorate.products.requests.client.answer_files import DECISION_FILE, check_answer
from quorate.products.requests.client.answer_reruns import confirm_answer, rerun_answer
from quorate.products.requests.client.answers import require_zip_place
from quorate.products.requests.client.request_files import check_request, read_members
from quorate.scripts.job_files import placed


def rerun(
    path: Path, given: Sequence[str], inputs: InputOptions, output: OutputOptions, rerun_bundle: Callable[[Path], int]
) -> int:
    """Rerun a request or an answer, and return the exit code. `given` names the options that were passed."""
    files = read_members(path)
    if DECISION_FILE not in files:
        refuse_options([name for name in given if name in ("sign", "network")], "nothing can be added to a request")
        bundle = check_request(files).bundle
        with tempfile.TemporaryDirectory() as folder:
            write_bundle(mock := Path(folder, "mock.zip"), {name: bundle.read(name) for name in bundle.contents})
            if not output.json:
                render.note_field("note", "this is a request, so it runs on the mock data")
            return rerun_bundle(mock)
    others = [name for name in given if name not in ("sign", "file", "opening")]
    refuse_options(others, "this option does not apply to an answer")
    answer = check_answer(files)
    if not answer.entry:
        raise errors.InvalidField("the file is not an answer yet", field="bundle", fix="ask the owner to finish it")
    if not answer.decision.files:
        raise errors.InvalidField("a refusal has no run to repeat", field="bundle", fix="check it with quorate verify")
    if (opening := inputs.opening) is None:
        message = "nothing was run, because an answer can be repeated only with the owner's opening and real files"
        raise errors.MissingKey(message, field="opening", fix="add --file NAME=PATH --opening FILE")
    if "sign" in given:
        require_zip_place(path, field="bundle")
    found = foreground.run(lambda: rerun_answer(answer, dict(map(placed, inputs.file)), opening))
    is_added = "sign" in given and found.is_same
    if is_added:
        confirm_answer(path, answer.decision.text.digest)
    if found.is_same:
        released = render.plural(len(answer.outputs), "released file")
        line = f"same     {released} and {render.plural(found.withheld, 'withheld output')}"
        line += "; your signature is added" if is_added else ""
    else:
        line = f"differs  {', '.join(found.differing) or 'an output that was not released'}"
        line += "; nothing is signed" if "sign" in given else ""
    facts = {"same": found.is_same, **found._asdict(), "added": "signature" if is_added else ""}
    output.answer(facts, render.printable(line))
    return 0 if found.is_same else exit_code(errors.RerunDiffers(""))
