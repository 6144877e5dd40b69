"""`quorate account scores`: the published scores, and whether they follow from the ledger's events."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.global_options import PLAIN, OutputOptions

if TYPE_CHECKING:
    from quorate.client.client import Client


def show_scores(connect: Callable[[], Awaitable[Client]], output: OutputOptions = PLAIN, *, recompute: bool) -> int:
    async def asked() -> dict[str, int]:
        async with await connect() as client:
            if not recompute:
                return await client.scores()
            found, page = await client.recomputed_scores()
            if wrong := sorted(name for name, _ in found.items() ^ (page.scores or {}).items()):
                raise errors.BadCommitment(f"the score of {wrong[0]} does not follow from the events", field="scores")
            return found

    scores = foreground.run(asked)
    if output.json:
        render.say_json({"scores": scores, "recomputed": recompute})
        return 0
    if scores:
        ranked = sorted(scores, key=lambda name: (-scores[name], name))
        render.say_table(("operator", "score"), [(name, scores[name]) for name in ranked])
    checked = "; recomputed from the ledger's events" if recompute else ""
    render.say(f"all {'other ' if scores else ''}operators have 500 of 10,000{checked}")
    return 0
