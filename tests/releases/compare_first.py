"""Compares today's verdicts on changed receipts with those of the real release 0.1.0.

    python tests/releases/compare_first.py PYTHON_OF_0.1.0 [CASES]

Both judge the same seeded changes of the frozen receipts, and this prints how often they agree.
"""

from __future__ import annotations

import base64
import json
import lzma
import random
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

FIRST = Path(__file__).with_name("0.1.0")


def places(plain: Any) -> Iterator[tuple[Any, Any]]:
    for key in plain if isinstance(plain, dict) else range(len(plain)) if isinstance(plain, list) else ():
        yield plain, key
        yield from places(plain[key])


def another(item: Any, draw: random.Random) -> Any:
    if isinstance(item, list) and item:
        at = draw.randrange(len(item))
        return draw.choice([item[:at] + item[at + 1 :], item[: at + 1] + item[at:], item[::-1]])
    if isinstance(item, str) and item and len(item) % 4 == 0 and " " not in item:
        data = bytearray(base64.urlsafe_b64decode(item + "==") or b"\0")
        data[draw.randrange(len(data))] ^= 1 << draw.randrange(8)
        return base64.b64encode(data).decode()
    if isinstance(item, (int, str)):
        return not item if isinstance(item, bool) else item + (draw.choice((-1, 1)) if isinstance(item, int) else "a")
    return None


def changed_files(cases: int) -> Iterator[tuple[bytes, bytes]]:
    """Files and their network ids. Each has one part changed, or taken from another receipt."""
    judged = map(json.loads, lzma.decompress((FIRST / "judged.jsonl.xz").read_bytes()).splitlines())
    texts = [case["file"] for case in judged if case["report"]["step"] == -1]
    texts += [path.read_text() for path in sorted((FIRST / "receipts").iterdir())] * 4
    draw = random.Random(1)
    while cases:
        file = json.loads(draw.choice(texts))
        holder, key = draw.choice(list(places(file["receipt"])))
        alike = [it[name] for it, name in places(json.loads(draw.choice(texts))) if name == key]
        other = draw.choice(alike) if alike and draw.random() < 0.3 else another(holder[key], draw)
        if other != holder[key]:
            holder[key], cases = other, cases - 1
            yield json.dumps(file).encode(), bytes.fromhex(file["network"])


def verdicts(check: Callable[..., Any], cases: int) -> list[str]:
    reports = (check(data, network=network) for data, network in changed_files(cases))
    return [f"{report.outcome} {report.step}" for report in reports]


if __name__ == "__main__":
    cases = int(sys.argv[2]) if sys.argv[2:] else 3000
    if sys.argv[1] == "-":
        from quorate.jobs.receipts import check_json

        print("\n".join(verdicts(check_json, cases)))
    else:
        from quorate.receipt.verify import check_json

        then = subprocess.check_output([sys.argv[1], __file__, "-", str(cases)], text=True).splitlines()
        pairs = Counter(zip(then, verdicts(check_json, cases), strict=True))
        for (old, new), count in sorted(pairs.items()):
            print(f"{count:6}  {old}" + (f", today {new}" if new != old else ""))
        same = sum(count for (old, new), count in pairs.items() if old == new)
        print(f"the same outcome and step in {same} of {cases}")
        sys.exit(same != cases)
