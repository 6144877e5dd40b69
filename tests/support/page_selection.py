"""Chooses the pages of the documentation whose examples a test run executes.

All pages together take many minutes. So a run takes each page that has changed since it last passed under `make docs`,
and draws a few of the others with the seed of the run. `make docs` runs them all, and records their digests.
"""

import hashlib
import json
import random
from pathlib import Path

from tests.support.documents import pages_of
from tests.support.repository import ROOT

RECORD = ROOT / "tests" / "docs" / "passed.json"
DRAWN_PAGES = 6


def select_pages(pages: list[Path], seed: int) -> list[Path]:
    passed = _read_record()
    unchanged = [page for page in pages if passed.get(_name_of(page)) == _digest_of(page)]
    drawn = random.Random(seed).sample(unchanged, min(DRAWN_PAGES, len(unchanged)))
    return [page for page in pages if page in drawn or page not in unchanged]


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
    return hashlib.sha256(text_of_example(page).encode()).hexdigest()[:16]
