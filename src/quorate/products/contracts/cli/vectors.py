"""`quorate contract verify-vectors`: runs the conformance vectors on the engines of this machine."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple

from cyclopts import App, Parameter

import quorate
from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.errors import InvalidField, UnreadableFile
from quorate.language.host import EngineFault
from quorate.products.contracts.cli.inputs import read_text

FOLDER = Path("tests") / "vectors" / "bytecode"
SHOWN_MAX = 300  # the most characters that are shown of a result or an error

app = App(
    name="verify-vectors",
    help_epilogue=epilogue(
        "quorate contract verify-vectors\n"
        "quorate contract verify-vectors --engine wasm --vectors tests/vectors/bytecode",
        errors.UnreadableFile,
        errors.InvalidField,
        done="every engine gave the expected results",
        others="70 an engine gave a different result",
    ),
)


class EngineScore(NamedTuple):
    """One engine's results on all vectors. `first` describes the first vector that it failed."""

    engine: str
    vectors: int
    differ: int  # the number of vectors with an unexpected result
    first: dict[str, Any] | None


@app.default
def verify_vectors(
    *,
    engine: Literal["reference", "wasm", "translation", "all"] = "all",
    vectors: Annotated[Path | None, Parameter(show_default=False)] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Run the conformance vectors of the contract machine (docs/spec/bytecode.md, section 9), and count the
    differences.

    Parameters
    ----------
    engine
        Which engine to check: the reference interpreter, the machine in C compiled to WebAssembly, contracts translated
        to WebAssembly, or all of them.
    vectors
        The directory of the vectors (default: the one in the checkout that this command runs from).
    """
    from quorate.execute.contracts.engines import ENGINES

    files = [_read(path) for path in _paths(vectors or _shipped())]
    scores = [_score(name, files) for name in (ENGINES if engine == "all" else [engine])]
    if output.json:
        render.say_json({"engines": [score._asdict() for score in scores]})
    else:
        _print(scores)
    return error_codes.INTERNAL if any(score.differ for score in scores) else error_codes.OK


def _shipped() -> Path:
    folder = Path(quorate.__file__).resolve().parents[2] / FOLDER
    if not folder.is_dir():
        raise InvalidField(
            "this installation does not include the conformance vectors",
            field="vectors",
            fix="pass --vectors DIRECTORY",
        )
    return folder


def _paths(folder: Path) -> list[Path]:
    paths = sorted(folder.glob("*.json"))
    if not paths:
        raise UnreadableFile(
            f"{folder} contains no .json file", field="vectors", fix="pass the directory of the vectors to --vectors"
        )
    return paths


def _read(path: Path) -> dict[str, Any]:
    try:
        file = json.loads(read_text(path, "vectors"))
    except (ValueError, RecursionError) as error:
        raise InvalidField(f"{path} is not valid JSON: {str(error)[:80]}", field="vectors") from None
    if not isinstance(file, dict) or not isinstance(file.get("vectors"), list):
        raise InvalidField(f"{path} is not a file of conformance vectors", field="vectors")
    return file


def _score(name: str, files: list[dict[str, Any]]) -> EngineScore:
    found = list(_differences(name, files))
    return EngineScore(name, sum(len(file["vectors"]) for file in files), len(found), found[0] if found else None)


def _differences(name: str, files: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    from quorate.execute.contracts.engines import ENGINES
    from quorate.execute.contracts.vectors import differences

    engine = ENGINES[name]()
    try:
        for file in files:
            yield from (difference._asdict() for difference in differences(file, engine))
    except EngineFault as error:
        yield {"name": "the engine failed", "expected": {}, "seen": {"fault": str(error)[:SHOWN_MAX]}}


def _print(scores: list[EngineScore]) -> None:
    render.say_table(("engine", "vectors", "differ"), [score[:3] for score in scores])
    for score in scores:
        if score.first is not None:
            render.say(f"{score.engine}: {score.first['name']}")
            render.say(f"  expected {json.dumps(score.first['expected'])[:SHOWN_MAX]}")
            render.say(f"  seen     {json.dumps(score.first['seen'])[:SHOWN_MAX]}")
