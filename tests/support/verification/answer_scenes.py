"""Owners, requests and held runs for the tests of answers. Requests are derived from a frozen bundle."""

import json
import os
import zipfile
from pathlib import Path

from tests.support.verification.bundle_specimens import KEY, files_of, forged, without

from quorate.bundle.format import sha256_of
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.products.requests.client import held_runs
from quorate.products.requests.client.publishing import publish_draft
from quorate.products.requests.client.request_files import check_request, name_description_file
from quorate.products.requests.rules.documents import REQUEST_FORMAT, REQUEST_TYPE, OutputNote, Request, sign_document

DRAFT = """\
name = "visits"
{rules}
[[tables]]
name = "visits"
file = "real.csv"
path = "visits.csv"
mock_rows = 20
layout = {{ format = "csv" }}
columns = [{{ name = "note", type = "text" }}]
"""


def publish(folder, real, checkers=(), threshold=1):
    """Publish a table with the text `real` in `folder`/clinic, as the user of QUORATE_HOME."""
    folder.mkdir(exist_ok=True)
    (folder / "real.csv").write_text(real)
    rules = f"checkers = {json.dumps(list(checkers))}\nthreshold = {threshold}"
    (folder / "visits.toml").write_text(DRAFT.format(rules=rules))
    return publish_draft(folder / "visits.toml", folder / "clinic").own


def build_request(owners, mock, asked, script=b"print()", described=()):
    """Return a request to these owners, whose run on the file `mock` claims to have given the outputs `asked`."""
    changes = {"in/study.py": script, "in/visits.csv": Path(mock).read_bytes()}
    changes |= {f"out/{name}": b"mock\n" for name in asked if name != "stdout"}
    bundle = forged(
        without(files_of("signed"), "out/"),
        changes,
        lambda recipe: recipe["runtime"].update(edition=NEWEST_EDITION.entry()),
    )
    recipe, outcome = sha256_of(bundle["recipe.json"]), sha256_of(bundle["outcome.json"])
    digests = tuple(own.signed.digest for own in owners)
    notes = tuple(OutputNote(*pair) for pair in described)
    request = Request(REQUEST_FORMAT, digests, recipe, outcome, "why", asked, 2**41, notes)
    files = {f"mock/{name}": data for name, data in bundle.items()}
    files |= {name_description_file(own.signed.digest): own.signed.to_bytes() for own in owners}
    return check_request(files | {"request.json": sign_document(REQUEST_TYPE, request, KEY).to_bytes()})


def hold(request, own, outputs, failure=""):
    """Store a held run with these outputs."""
    contents = {"stdout": b"", "log": b"", **outputs}
    listed = tuple(
        held_runs.HeldOutput(name=name, sha256=sha256_of(data), size_bytes=len(data)) for name, data in contents.items()
    )
    facts = held_runs.HeldFacts(
        format="quorate held run 1",
        request_sha256=request.sha256,
        description_sha256=own.signed.digest,
        analyst=request.analyst,
        ran_ms=1,
        seed=os.urandom(32).hex(),
        salt=os.urandom(32).hex(),
        limits=request.bundle.recipe.limits,
        failure=failure,
        outputs=listed,
    )
    with held_runs.draft_held_run() as draft:
        held_runs.write_outputs(draft, contents)
        return held_runs.commit_held_run(draft, request, facts)


def approve(held, *names):
    return {name: held.outputs[name].sha256 for name in names}


def read_zip(path):
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}
