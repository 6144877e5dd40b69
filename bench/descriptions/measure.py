"""How often `clause new --describe` is right: `python -m bench.descriptions.measure MODEL [tuning]`.

It runs the chat function in this process. It has no peer and measures no time, so `make bench` leaves it out.
"""

from __future__ import annotations

import sys
import tomllib
from collections import Counter
from pathlib import Path

from tests.support.models.catalogue_models import converted

from quorate.products.clauses.cli.template_fields import proposed_template, proposed_values
from quorate_models.chat import Chat


def main(name: str, part: str = "test") -> None:
    model = Chat(converted(name))
    model.load()

    def chat(data: bytes, arguments: tuple[str, ...]) -> bytes:
        return model.call(data, arguments, {})

    counts: Counter[str] = Counter()
    for case in tomllib.loads(Path(__file__).with_name("cases.toml").read_text())[part]:
        text, right = case["text"], case["right"]
        template = right.pop("template")
        chosen, values = proposed_template(chat, text), proposed_values(chat, template, text)
        print(f"{text}\n  {chosen} {values}", flush=True)
        counts["descriptions"] += 1
        counts["template right"] += chosen == template
        counts["all values right, given the template"] += values == right
        counts["template and all values right"] += (chosen, values) == (template, right)
        counts["values described"] += len(right)
        counts["right values proposed"] += len(values.items() & right.items())
        counts["wrong values proposed"] += len(values.items() - right.items())
    for label, count in counts.items():
        print(f"{count:3}  {label}")


if __name__ == "__main__":
    main(*sys.argv[1:])
