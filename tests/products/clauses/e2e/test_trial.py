"""`clause check --try` runs the steps on this machine, without a network."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.world.products.offices import FILES, ON_RAIN, step
from tests.world.products.witnesses import PAY

from quorate.cli.main import main

pytestmark = pytest.mark.slow

HEAD = 'clause = "hail"\nversion = 1\nregion = "TG"\ndomain = "water"\nrisk = "hail"\nauthorities = ["a"]\nneeded = 1\n'
EVENT = {"specversion": "1.0", "id": "e", "source": "rain/mono", "type": "rain", "region": "TG", "data": {"mm": 130}}


@pytest.mark.parametrize(
    ("sealed", "more", "is_good", "said"),
    [
        (
            b'{"mm": 12}',
            "",
            True,
            "e, step pay: pays: 0.000012 credits to farmers\n  f, step pay: done: e has the same event.type",
        ),
        (b'{"mm": 12}', "memory_mib = 60000", False, "would fail at step loss: memory"),
        (b'{"mm": 12.5}', "", False, "would fail at step pay: amount is not an integer"),
        (b"", "", True, "e, step loss: not run: stdin"),
    ],
)
def test_a_trial_ends_as_the_case_would(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], sealed: bytes, more: str, is_good: bool, said: str
) -> None:
    text = f"{HEAD}[on]\n{ON_RAIN}\n" + step("loss", "stdin", f"private = true\n{more}") + PAY.replace(" * 1000", "")
    text += 'once_for = ["event.type"]\n'
    events = "\n".join(json.dumps(EVENT | {"id": name}) for name in "ef")
    files = {**FILES, "hail.toml": text.encode(), "events": events.encode(), "stdin": sealed[::-1]}
    for name in filter(files.get, files):
        (tmp_path / name).write_bytes(files[name])
    code = main(["clause", "check", str(tmp_path / "hail.toml"), "--try", str(tmp_path / "events")])
    assert said in "".join(capsys.readouterr())
    assert (code == 0) == is_good
