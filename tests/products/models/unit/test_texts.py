"""What of a text is translated, what gets a warning, and the memory of many vectors."""

import json
import tracemalloc

import pytest

from quorate.cli.options.global_options import PLAIN
from quorate.errors import InvalidField, MalformedBytes
from quorate.execute.functions.catalogue import catalogue
from quorate.files import spool
from quorate.products.models.cli.out_file import OutFile
from quorate.products.models.cli.output import write_answer
from quorate.products.models.client.spool import SpooledParts
from quorate.products.models.client.tasks import plan, plan_of
from quorate_models.layout import layout

pytestmark = pytest.mark.slow


PAGE = """---
title: a long title that fills its line to the very end of it
draft: no
---
# ROPE {#rope}

````md
```
one block

in another
```
````

~~~
make rope
~~~

    pip install rope

    THE PARTY(S) OF 2.1(B) WILL PAY.

<!-- not
for readers -->
<p align="center">WE WAIT</p>

| NAME  | `A|B` |
|-------|------:|
| **TAR** | 1,500 |

- [x] [THE LOCK](lock.md "its title")

THE BARGE WILL LEAVE ON MONDAY IF THE LOCK IS OPEN\\
AND THE RIVER IS AS LOW AS IT WAS IN THE LAST YEAR\x20\x20
BOAT\tRED     OLD

FROM: THE KEEPER OF THE LOCK BELOW THE OLD STONE BRIDGE
TO: YOU

*** THE END ***

00:00:01,000 --> 00:00:02,000 align:start position:10%
WE GO

[^note]: A NOTE
[lock]: lock.md "the lock"
$$
x = y
$$
```
never closed
"""
"""Its prose is in capitals."""


def planned(text, *more, size=None):
    return plan_of(catalogue()["t5-small"], text, ["to=de", *more], size)


def swapped(piece):
    return "".join(part.prefix + part.text.swapcase() for part in layout(piece.read().decode())).encode()


@pytest.mark.parametrize("size", [30, 100, None])
def test_only_prose_changes_wherever_the_pieces_end(size):
    made = planned(PAGE, size=size)
    assert made.answer(list(map(swapped, made.pieces))).text == PAGE.lower()
    assert made.warnings == ("line 19 of the input: this looks like indented code, so it is copied unchanged",)


def test_code_that_no_job_could_hold_is_not_sent():
    made = planned(text := "WE WAIT\n```\n" + "code\n" * 5000)
    assert all(b"code" not in piece.read() for piece in made.pieces)
    assert made.answer(list(map(swapped, made.pieces))).text == text.lower()


@pytest.mark.parametrize(
    "text",
    [
        "Der Kahn liegt im Hafen.",
        "Nous attendons le bateau.",
        "El barco sale por la tarde.",
        "Het schip is niet in de haven.",
        "Łódź odpływa jutro rano.",
        "Mashua itaondoka kesho asubuhi kama maji yatakuwa yamepungua kwenye mto.",
    ],
)
def test_another_language_is_refused_unless_it_is_a_small_part_or_called_english(text):
    with pytest.raises(InvalidField, match=r"not look like English.*from=en"):
        planned(text)
    assert planned(text, "from=en").warnings[0].startswith("line 1 ")
    assert planned("The barge is late. " * 9 + f"\n\n{text}").warnings[0].startswith("line 3 ")


@pytest.mark.parametrize("text", ["", "Rope", "Ships leave Los Angeles for La Paz.", "The café has a naïve décor."])
def test_names_and_loanwords_are_english(text):
    assert planned(text).warnings == ()


@pytest.mark.parametrize("size", [60, None])
@pytest.mark.parametrize(
    ("translation", "said"),
    [
        ("Der Kahn bringt am Montag 1.500 Säcke zu der alten Mühle.", ""),
        ("Der Kahn bringt am Montag 1.500 Säcke.", "is short"),
        ("Der Kahn bringt am Montag 5.100 Säcke zu der alten Mühle.", "number"),
        ("Der Kahn bringt am Montag 1 500 Säcke to the old mill.", "not translated"),
    ],
)
def test_a_loss_is_named_with_its_lines(translation, said, size, capfd):
    source = "On Monday the barge takes 1,500 sacks\nto the old mill."
    made = planned(f"# New Amsterdam\n\n{source}\n", size=size)
    texts = (piece.read().decode().replace("sacks to", "sacks\nto") for piece in made.pieces)
    write_answer(made, made.answer([text.replace(source, translation).encode() for text in texts]), 1, None, PLAIN)
    warnings = [line for line in capfd.readouterr().err.splitlines() if line.startswith("warning")]
    assert ["lines 3-4" in line and said in line for line in warnings] == [True] * bool(said)


def test_vectors_are_written_without_holding_them_all(tmp_path, monkeypatch):
    for module in (spool, plan):
        monkeypatch.setattr(module, "MEMORY_BYTES_MAX", 1000)
    made = plan_of(catalogue()["all-minilm-l6-v2"], "a\n" * 300, ["format=json"], 1)
    vectors = [[row + 1 / 3] * 384 for row in range(300)]
    outputs = SpooledParts(json.dumps({"vectors": [vector], "tokens": 3}).encode() for vector in vectors)
    out = OutFile(tmp_path / "out", "embed", ())
    write_answer(made, made.answer(outputs[:1]), 1, out, PLAIN)  # its imports are not measured
    tracemalloc.start()
    try:
        write_answer(made, made.answer(outputs), 1, out, PLAIN)
        assert tracemalloc.get_traced_memory()[1] < outputs.size_bytes / 2
    finally:
        tracemalloc.stop()
    assert json.loads((tmp_path / "out").read_bytes()) == {"vectors": vectors, "tokens": 900}
    with pytest.raises(MalformedBytes):
        made.answer([b'{"vectors": [], "tokens": 0}'])


@pytest.mark.parametrize("before", ["# BUILD\n", "BUILD\n=====\n", "BUILD IT:\n  \n", ""])
@pytest.mark.parametrize("code", ["    make clean\n", "    cd out\n    cmake ..\n"])
def test_indented_code_needs_no_empty_line_beside_a_heading(before, code):
    made = planned(page := f"{before}{code}# THE END\n")
    assert made.answer(list(map(swapped, made.pieces))).text == page.lower()


def test_everyday_english_without_an_article_is_taken():
    assert planned("I am so glad about my old boat, thanks again.").warnings == ()
