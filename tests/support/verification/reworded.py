"""Judges the frozen receipts with a Quorate in which every sentence outside the frozen table has other words."""

from __future__ import annotations

import ast
import json
import re
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType

from tests.support.repository import SOURCE

ENGLISH = re.compile(r"(?<= )(the|a|an|of|is|are|no|not|by|it|its|to|and|that|with|for|in|on|root)(?= )")
"""A text with such a word is a sentence. Names and the domains of digests have none."""
SPARED = {
    "quorate.model.sentences.frozen_sentences",
    *(f"quorate.model.serialization.{name}" for name in ("encoding", "decoding", "cbor_layout")),
}
"""The frozen table, and the modules whose texts are Python."""
AS_WRITTEN = SourceFileLoader.get_code


def reworded_code(loader: SourceFileLoader, name: str) -> CodeType | None:
    if not Path(loader.path).is_relative_to(SOURCE) or name in SPARED:
        return AS_WRITTEN(loader, name)
    tree = ast.parse(loader.get_data(loader.path))
    calls = (node for node in ast.walk(tree) if isinstance(node, ast.Call) and ast.unparse(node.func) == "re.compile")
    patterns = {part for call in calls for part in ast.walk(call)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in patterns:
            node.value = ENGLISH.sub(lambda word: word[0].upper(), node.value)
    return compile(tree, loader.path, "exec", dont_inherit=True)


def main(home: Path) -> None:
    assert "quorate" not in sys.modules
    SourceFileLoader.get_code = reworded_code
    from tests.support.verification.frozen_receipts import RELEASE, changed_verdicts

    from quorate.model.sentences.sentence_wording import SHOWN
    from quorate.receipt.verify import check_json
    from quorate.texts import cel

    SHOWN.update({name: f"Well, {text}" for name, text in SHOWN.items()})
    cel._reason = lambda fault: "a later library says it otherwise"
    data = (RELEASE / "receipts" / "several_owners.json").read_bytes()
    lists = {"carried": json.loads(data)["receipt"]["trust"], "shown": check_json(data, network=None).trust}
    print(json.dumps({"changed": changed_verdicts(home), **lists}))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
