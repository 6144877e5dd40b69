"""Records the forms of values and of stored rows, and copies the release's own vectors of receipts."""

from __future__ import annotations

import json
import lzma
import shutil

from tests.releases import stored_forms
from tests.releases.frozen.files import RECORD
from tests.releases.makers.workplace import (
    OUT,
    output_path,
    write_json,
)
from tests.support.repository import ROOT
from tests.support.value_types import value_types

from quorate.api.description import whole_description
from quorate.model.protocols import NEWEST


def make() -> None:
    write_json(RECORD, {"protocol": NEWEST})
    values = json.dumps(whole_description(value_types())["types"], sort_keys=True)
    output_path("values.json.xz").write_bytes(lzma.compress(values.encode()))
    output_path("stored_forms.txt").write_text("".join(f"{line}\n" for line in sorted(stored_forms.lines())))
    for name in ("receipts", "service_receipts"):
        shutil.copytree(ROOT / "tests/vectors" / name, OUT / name, ignore=shutil.ignore_patterns("*.md"))
