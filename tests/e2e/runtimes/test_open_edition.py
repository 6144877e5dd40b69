"""An author learns before the run that no release can rerun their bundle."""

import pytest
from tests.support.programs.projects import BUNDLE, open_author
from tests.support.programs.scripts import write

from quorate.publishing import open_editions
from quorate.publishing.making import BundleMaker, LocalRunner
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    monkeypatch.delenv(open_editions.VARIABLE)
    monkeypatch.setattr(open_editions, "uses_open_edition", lambda _: True)  # after a release, no edition is open
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        write({"a.py": "raise SystemExit('the script has run')"})
        yield opened


def test_the_warning_comes_before_the_run_and_only_for_a_bundle(author):
    said = author.attempt(f"run --bundle {BUNDLE} a.py").err
    assert said.count("unreleased edition") == 1
    assert said.index("unreleased edition") < said.index("the script has run")
    assert "unreleased edition" not in author.attempt("run --save a.py").err


def test_the_bundle_of_a_request_gets_the_warning_too(author, tmp_path):
    lines = []
    maker = BundleMaker(tmp_path / "a.zip", [], lambda _, line: lines.append(line))
    maker.run_first(RunRequest(program="a.py", runtime="native"), LocalRunner(lambda *_: None))
    assert lines.count(open_editions.WARNING) == 1
