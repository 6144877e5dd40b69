"""Chooses the pages of the documentation whose examples a test run executes.

All pages together take many minutes. So a run takes each page whose blocks have changed since it passed under
`make docs`, and draws a few of the others with the seed of the run. `make docs` runs them all, and records their
digests. A page that has a test of its own, such as the README of an SDK, takes its turns through `takes_turns`.
"""

import functools
import hashlib
import json
import random
import sys
from collections.abc import Callable
from pathlib import Path

from tests.support.documents import blocks, pages_of
from tests.support.long_mode import FRESH, LARGE
from tests.support.repository import ROOT

RECORD = ROOT / "tests" / "docs" / "passed.json"
DRAWN_PAGES = 6
RUNS_PER_TURN = 6
"""An unchanged page that has a test of its own is drawn in one of so many runs."""
Test = Callable[..., None]


def select_pages(pages: list[Path], seed: int) -> list[Path]:
    passed = _read_record()
    unchanged = [page for page in pages if passed.get(_name_of(page)) == _digest_of(page)]
    drawn = random.Random(seed).sample(unchanged, min(DRAWN_PAGES, len(unchanged)))
    return [page for page in pages if page in drawn or page not in unchanged]


def is_due(page: Path, seed: int) -> bool:
    """Whether a page that has a test of its own has changed or is drawn."""
    name = _name_of(page)
    return _read_record().get(name) != _digest_of(page) or random.Random(f"{seed} {name}").randrange(RUNS_PER_TURN) == 0


def takes_turns(page: Path) -> Callable[[Test], Test | None]:
    """The function that runs `page` is a test only if the page is due, all pages run, or the command line names it.

    List it in the target `docs` of the Makefile. It reads `sys.argv`, because the choice is made on import.
    """

    def choose(test: Test) -> Test | None:
        @functools.wraps(test)
        def recorded(**fixtures: object) -> None:
            record_result(page, has_passed=False)
            test(**fixtures)
            record_result(page, has_passed=True)

        if "--all-pages" in sys.argv:
            return recorded
        is_named = any(test.__name__ in word for word in sys.argv)
        return test if LARGE or is_named or is_due(page, FRESH) else None

    return choose


def record_result(page: Path, has_passed: bool) -> None:
    passed = {name: digest for name, digest in _read_record().items() if (ROOT / name).exists()}
    passed.pop(_name_of(page), None)
    if has_passed:
        passed[_name_of(page)] = _digest_of(page)
    RECORD.write_text(json.dumps(passed, indent=0, sort_keys=True) + "\n")


def text_of_example(page: Path) -> str:
    """The text of the page, and of the pages in which its example continues."""
    return "\n".join(part.read_text(encoding="utf-8") for part in pages_of(page))


def _read_record() -> dict[str, str]:
    return json.loads(RECORD.read_text()) if RECORD.exists() else {}


def _name_of(page: Path) -> str:
    return page.relative_to(ROOT).as_posix()


def _digest_of(page: Path) -> str:
    """Return the digest of the page's blocks with their options. An edit of the prose cannot break an example."""
    shown = [(block.kind, block.text, sorted(block.settings.items())) for block in blocks(text_of_example(page))]
    return hashlib.sha256(json.dumps(shown).encode()).hexdigest()[:16]
