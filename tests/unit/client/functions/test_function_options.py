"""The options of `@quorate.job` reach the job."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.client.drafting.request_to_job import builder_of
from quorate.client.functions.options import FunctionOptions
from quorate.errors import UnknownData
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import HOUR_MS, MIB


def test_no_option_is_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def drafted(**given: object):
        options = FunctionOptions().changed(given)
        return options.applied(builder_of(options.request("job.py", [b""], pytest.fail))).build()

    monkeypatch.chdir(tmp_path)
    Path("notes").mkdir()
    for name in ("job.py", "notes/a"):
        Path(name).write_text("pass")
    draft = drafted(dirs=["notes"], memory_mib=200, fuel=7_000, hours=6, public=True, replication=5, budget=900)
    assert (draft.limits.memory_bytes, draft.limits.fuel, draft.limits.run_ms) == (200 * MIB, 7_000, 6 * HOUR_MS)
    assert (draft.private, draft.proof.replicas, draft.budget_micro) == (False, 5, 900)
    assert "notes/a" in [file.path for file in decode(draft.input, RunInput).workspace.files]
    trusting = drafted(proof="trust")
    assert (trusting.private, trusting.proof.method) == (True, "trust")
    with pytest.raises(UnknownData, match="trips"):
        drafted(data=["trips"], home=tmp_path)
