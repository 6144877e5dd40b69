"""Tests that run at the same time share one build of the TypeScript SDK, and none rewrites what another imports."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.support import typescript

pytestmark = pytest.mark.slow


def test_the_sdk_is_built_once_for_each_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source, output = tmp_path / "src/index.ts", tmp_path / "dist/index.js"
    started = []

    def run_tool(tool: str | Path, *_: str, folder: Path = tmp_path) -> None:
        started.append(Path(tool).name)
        written = folder / "node_modules/.package-lock.json" if tool == "npm" else output
        written.parent.mkdir(exist_ok=True)
        written.write_text(source.read_text())

    source.parent.mkdir()
    for path in (source, tmp_path / "tsconfig.json", tmp_path / "package-lock.json"):
        path.write_text("first")
    monkeypatch.setattr(typescript, "SDK", tmp_path)
    monkeypatch.setattr(typescript, "STAMP", tmp_path / "build/stamp")
    monkeypatch.setattr(typescript, "run", run_tool)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: typescript.build(), range(4)))
    assert started == ["npm", "tsc"]
    for path in (source, output, tmp_path / "tsconfig.json"):
        started.clear()
        path.write_text(path.name)
        typescript.build()
        typescript.build()
        assert (started, output.read_text()) == (["tsc"], source.read_text())
