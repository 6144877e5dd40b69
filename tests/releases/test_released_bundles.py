"""The bundles, requests and answers of each release are still valid, and rerun to the same bytes.

They are opened as they were published, so each runs under the name of its own edition.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.e2e.runtimes.test_source_packages import forget
from tests.releases.frozen.homes import lost, unpack, without
from tests.support.fakes.r_repositories import serve_repositories
from tests.support.programs.native import native_visible
from tests.support.terminal import cli_for

from quorate.bundle.format import decode_recipe
from quorate.bundle.job_values import build_lock

pytestmark = pytest.mark.slow

RELEASES = Path(__file__).parent
BUNDLES = {
    f"{path.parts[-3]}/{name}": answers
    for path in sorted(RELEASES.glob("*/bundles/cases.json"))
    for name, answers in json.loads(path.read_text()).items()
}
REQUESTS = {path.parts[-3]: json.loads(path.read_text()) for path in sorted(RELEASES.glob("*/requests/cases.json"))}
FOLDER_THEN = re.compile(r"/tmp/specimen-\w+")
NOT_FROZEN = {"line", "notes", "sentence", "trust", "runtime", "packages_detail", "files_detail"}
"""These fields hold text for people."""
DIFFERS = 18

Ask = Callable[..., Any]


@pytest.fixture(scope="module", autouse=True)
def _runtimes() -> Iterator[None]:
    with native_visible("python-small"):
        yield


@pytest.fixture
def ask(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Ask:
    """Runs a command for one of the homes in `tmp_path`, requires its exit code, and returns its JSON."""
    (tmp_path / "files").mkdir()
    monkeypatch.chdir(tmp_path / "files")

    def run(home: str, line: str, code: int = 0) -> Any:
        done = cli_for(capfd, monkeypatch, tmp_path / home)(*shlex.split(line), "--json")
        assert done.code == code, (line, done)
        return json.loads(done.out)

    return run


def copy_bundle(bundle: str) -> None:
    """Puts a bundle into the current directory, with the large and withheld files that belong to it."""
    release, name = bundle.split("/")
    shutil.copy(RELEASES / release / "bundles" / f"{name}.zip", ".")
    if "large" in name or "withheld" in name:
        unpack(RELEASES / release / "bundles" / "beside.tar.xz", Path.cwd())


def require_as_said(bundle: str, ask: Ask) -> None:
    assert [line.split()[0] for line in BUNDLES[bundle]] == ["verify", "rerun"]
    for line, old in BUNDLES[bundle].items():
        assert lost(without(old, NOT_FROZEN), ask("reader", line)) is None, line


@pytest.mark.parametrize("bundle", [bundle for bundle in BUNDLES if not bundle.endswith("/r-source")])
def test_a_bundle_is_valid_and_reruns_to_the_same_bytes(bundle: str, ask: Ask) -> None:
    copy_bundle(bundle)
    require_as_said(bundle, ask)


@pytest.mark.parametrize("bundle", [bundle for bundle in BUNDLES if bundle.endswith("/r-source")])
def test_a_package_is_built_to_the_same_bytes(
    bundle: str, ask: Ask, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    copy_bundle(bundle)
    forget(build_lock(decode_recipe(zipfile.Path("r-source.zip", "recipe.json").read_bytes()).runtime))
    unpack(RELEASES / bundle.partition("/")[0] / "bundles" / "mirror.tar.xz", tmp_path)
    with serve_repositories(tmp_path / "mirror", monkeypatch):
        require_as_said(bundle, ask)


@pytest.mark.parametrize("bundle", [bundle for bundle in BUNDLES if bundle.endswith("/python")])
def test_a_reader_can_add_a_signature_and_another_seed_differs(bundle: str, ask: Ask) -> None:
    copy_bundle(bundle)
    verify, old = next(iter(BUNDLES[bundle].items()))
    ask("reader", "rerun python.zip --sign")
    signed = ask("reader", verify)
    assert (signed["bundle"], len(signed["signers"])) == (old["bundle"], len(old["signers"]) + 1)
    ask("reader", "rerun python.zip --seed 2", DIFFERS)


@pytest.fixture(params=REQUESTS)
def frozen_owner(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, Any]:
    """Unpacks an owner's home and files, and returns what the release said about them."""
    unpack(RELEASES / request.param / "requests" / "owner.tar.xz", tmp_path)
    for path in tmp_path.glob("owner/requests/descriptions/*.json"):  # they name the real table by its absolute path
        path.write_text(FOLDER_THEN.sub(str(tmp_path), path.read_text()))
    return json.loads(FOLDER_THEN.sub(str(tmp_path), json.dumps(REQUESTS[request.param])))


def test_a_request_its_answer_and_the_record_say_what_they_said(ask: Ask, frozen_owner: dict[str, Any]) -> None:
    for asked, old in frozen_owner["answers"].items():
        assert lost(without(old, NOT_FROZEN), ask(*asked.split(": "))) is None, asked


def test_an_owner_releases_a_held_run_and_its_record_stays_unbroken(ask: Ask, frozen_owner: dict[str, Any]) -> None:
    ask("owner", f"request release {frozen_owner['waiting']} stdout --out later.zip")
    ask("owner", "request list --out longer.zip")
    ask("auditor", "request audit longer.zip answer.zip refusal.zip later.zip --signer clinic")


def test_an_owner_runs_a_request_of_the_release(ask: Ask, frozen_owner: dict[str, Any], tmp_path: Path) -> None:
    """The request expires ten years after it was frozen. This test then needs an earlier clock."""
    shutil.move(tmp_path / "owner/requests/held" / frozen_owner["waiting"], tmp_path / "before")
    ask("owner", "request run waiting.zip --yes --memory-mib 1024")
    printed = {path.read_bytes() for path in tmp_path.glob("owner/requests/held/*/stdout")}
    assert printed == {(tmp_path / "before" / "stdout").read_bytes()}
