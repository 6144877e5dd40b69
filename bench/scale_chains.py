"""How long do twenty runs of a day take on desktops that come and go, in segments and without checkpoints?

`tests/world/market/chain_pool.py` has the simulation, and runs other sizes and seeds.
"""

from __future__ import annotations

import sys

from _measure import ROOT, Figure, report, require_equal, sized

sys.path.insert(0, str(ROOT))

from tests.world.market.chain_pool import LongWork, run_long_work

WORK = LongWork(runs=sized(20, 2), hours=sized(24, 1), segment_minutes=30)
METHOD = (
    f"Simulated production nodes do {WORK.runs} sealed runs with plain votes, on the twelve operators of "
    "`scale_batches`, which all go away without a word and return. A run takes "
    f"{WORK.hours} h on the middle machine. Each segment is an ordinary job with its own draw, and the batch's pacer "
    "starts it. The ideal keeps every slot that is online busy with only the three copies that must "
    "agree. The engine is pretended, the state has a few bytes, and there is one seed. A run without checkpoints may "
    "exceed a job's limit of 24 h, which the slower machines need. The figures do not depend on the machine."
)


def main() -> None:
    chains = run_long_work(WORK)
    whole = run_long_work(WORK._replace(segment_minutes=0))
    require_equal((chains.wrong, whole.wrong), (0, 0))
    segments = f"In segments of {WORK.segment_minutes} min"
    figures = [
        Figure(f"{segments}: until all have ended", "h", chains.hours, "the ideal", chains.ideal_hours, at_most=2),
        Figure(f"{segments}: finished", "runs", chains.finished, "all", WORK.runs, at_least=1),
        Figure("Without checkpoints: until all have ended", "h", whole.hours, "the ideal", whole.ideal_hours),
        Figure("Without checkpoints: finished", "runs", whole.finished, "all", WORK.runs),
    ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
