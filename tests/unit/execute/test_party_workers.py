"""The provider's side of the process of a party."""

from __future__ import annotations

import pytest

from quorate.errors import WorldError
from quorate.execute import frames
from quorate.execute.child_process import PYTHON
from quorate.execute.parties import workers
from quorate.execute.pool.placement import PoolSettings
from quorate.model.units import MIB

pytestmark = pytest.mark.slow


async def test_a_worker_that_answers_without_reading_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = frames.encode(frames.DataBlock(b""))
    monkeypatch.setattr(
        workers, "COMMAND", (*PYTHON, "-c", f"import os, time; os.write(0, {answer!r}); time.sleep(60)")
    )
    worker = workers._Worker(PoolSettings(), compiled=False, requester=b"")
    try:
        with pytest.raises(WorldError, match="responded before it had read"):
            await worker.ask(frames.DataBlock(bytes(8 * MIB)), frames.DataBlock)
    finally:
        worker.end()
