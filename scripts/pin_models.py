"""Renews the hashes of the catalogue of models. All else in its files is written by hand.

    python scripts/pin_models.py files [MODEL...]     the newest revision, and the size and hash of each listed file
    python scripts/pin_models.py wheels [LOCK...]     the wheels that the `requirements` of a lock resolve to
    python scripts/pin_models.py answers [MODEL...]   what the self-test gives, and the size on disk

Without names it renews all. After `files` or `wheels`, or a change to a model's arithmetic, renew the answers.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

from huggingface_hub import hf_hub_download, model_info
from msgspec.structs import asdict, replace

from quorate.cli.market.model_download import install_model
from quorate.environments.wheels.uv import Uv, UvQuestion
from quorate.errors import BrokenFunction
from quorate.execute.functions.catalogue import MODELS, WHEELS, PublishedFile, catalogue, conversion_name
from quorate.execute.functions.worker import probe_function
from quorate.execute.native.store import NativeStore
from quorate.execute.pool.placement import PoolSettings


def pin_files(entry: Path) -> None:
    model = catalogue()[entry.stem]
    published = model_info(model.repository)
    files = []
    for file in model.files:
        repository, revision, path = replace(model, revision=published.sha).origin_of(file)
        with open(hf_hub_download(repository, path, revision=revision), "rb") as content:
            sha256 = hashlib.file_digest(content, "sha256").hexdigest()
            files.append(replace(file, size_bytes=content.tell(), sha256=sha256))
    _rewrite(entry, revision=f'"{published.sha}"', licence=f'"{published.card_data.license}"', files=_array(files))


def pin_wheels(lock: Path) -> None:
    wanted = tomllib.loads(lock.read_text())
    answer = Uv(None, remembers=False).answer(UvQuestion(wanted["requirements"], [], wanted["excludes"], {}, []))
    if answer.refusal:
        raise SystemExit(answer.refusal)
    wheels = (found[0].wheel for _, found in sorted(answer.packages.items()))
    _rewrite(lock, files=_array(PublishedFile(one.file_name, one.size_bytes, one.sha256.hex()) for one in wheels))


def pin_answer(entry: Path) -> None:
    """A self-test that fails names the digest that it got."""
    install_model(catalogue()[entry.stem], None, providers=1)
    answer = catalogue()[entry.stem].answer
    try:
        probe_function(entry.stem, PoolSettings(niceness=0))
    except BrokenFunction as fault:
        if not (found := re.search(r"gives ([0-9a-f]{64})", fault.message)):
            raise
        answer = found[1]
    size_bytes = NativeStore().cache.records()[conversion_name(catalogue()[entry.stem])].size_bytes
    _rewrite(entry, answer=f'"{answer}"', converted_bytes=f"{size_bytes:_}")


def _array(files: Iterable[PublishedFile]) -> str:
    rows = (", ".join(f"{key} = {json.dumps(value)}" for key, value in asdict(one).items() if value) for one in files)
    return "[\n" + "".join(f"  {{ {row} }},\n" for row in rows) + "]"


def _rewrite(path: Path, **values: str) -> None:
    text = path.read_text("utf-8")
    for key, value in values.items():
        text = re.sub(rf"(?m)^{key} = (\[[^]]*]|.*)", f"{key} = {value}", text)
    print(path.stem, "is as it was" if text == path.read_text("utf-8") else "has changed")
    path.write_text(text, "utf-8")


def main() -> None:
    steps = {"files": (pin_files, MODELS), "wheels": (pin_wheels, WHEELS), "answers": (pin_answer, MODELS)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=steps)
    parser.add_argument("names", nargs="*")
    asked = parser.parse_args()
    pin, folder = steps[asked.what]
    for path in [folder / f"{name}.toml" for name in asked.names] or sorted(folder.glob("*.toml")):
        pin(path)


if __name__ == "__main__":
    main()
