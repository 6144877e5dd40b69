"""Runs the WASI test suite for preview 1 in our engine: python scripts/wasi_suite.py FOLDER

FOLDER is a checkout of the branch `prod/testsuite-base` of WebAssembly/wasi-testsuite, which has the built tests.
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from pathlib import Path

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import COMMAND, FULL, Task
from quorate.execute.wasm.import_policy import given_for
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile


def files_in(root: Path) -> tuple[RunFile, ...]:
    paths = sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())
    return tuple(RunFile(path=path, content=(root / path).read_bytes()) for path in paths)


def judged(engine: WasmtimeEngine, test: Path) -> str:
    described, module = test.with_suffix(".json"), test.read_bytes()
    wanted = json.loads(described.read_text()) if described.exists() else {}
    program = engine.compile(module)
    workspace = msgspec.structs.replace(
        NO_WORKSPACE,
        environment=tuple(f"{name}={value}" for name, value in wanted.get("env", {}).items()),
        files=files_in(test.parent / wanted["root"]) if "root" in wanted else (),
    )
    task = Task(
        id=b"", module=module, digest=blob_digest(module), profile=COMMAND, args=tuple(wanted.get("args", ())),
        limits=FULL, given=given_for(program.outline), workspace=workspace, started_ms=1_800_000_000_000,
    )  # fmt: skip
    ended = engine.run(program, task)
    output = ended.output.decode()
    exited = ended.status in (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT)
    if exited and (ended.exit_code, output) == (wanted.get("exit_code", 0), wanted.get("stdout", output)):
        return "passed"
    print(f"{test.stem}: {ended.status}: {ended.log.decode().strip()}")
    return "refused for sockets" if ended.status is RunStatus.NOT_GIVEN and b"sock_" in ended.log else "failed"


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    engine, tests = WasmtimeEngine(), sorted(Path(sys.argv[1]).glob("tests/*/testsuite/wasm32-wasip1/*.wasm"))
    counts = Counter(judged(engine, test) for test in tests)
    print(f"{len(tests)} tests:", ", ".join(f"{count} {word}" for word, count in counts.most_common()))
    sys.exit(1 if counts["failed"] or not tests else 0)


if __name__ == "__main__":
    main()
