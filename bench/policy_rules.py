"""Processor time of 20 rules over 4,096 offers, beside Cedar (`cedarpy`) with the same rules in one batch.

Both sides get the same facts and have compiled their rules before. Their decisions must be equal. Quorate asks offers
once that no rule can tell apart, so a second run gives every offer a price of its own.
"""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from random import Random

import cedarpy
from _machine import facts

from quorate.policy.facts import SAMPLE, Fields
from quorate.policy.read import read_policy
from quorate.policy.rules import decide_each

OFFERS, ROUNDS = 4096, 7
GOAL_MS_MAX, GOAL_TIMES_MIN = 100, 5
ISSUER = "did:web:ministry.example"
JOB = SAMPLE["job"] | {"region": "TG", "data_class": "restricted"}
DENIES = [
    f"offer.base_micro > {700_000 + 10_000 * number} && offer.proven.region == job.region"
    if number % 2
    else f'job.data_class == "restricted" && offer.proven.region != job.region && offer.base_micro != {number}'
    for number in range(19)
]


def median_ms(work: Callable[[], object]) -> float:
    found = []
    for _ in range(ROUNDS):
        begun_s = time.process_time()
        work()
        found.append(1000 * (time.process_time() - begun_s))
    return statistics.median(found)


def measured(prices: list[int]) -> tuple[float, float]:
    regions = Random(2).choices(["TG", "BJ", "GH", "DE"], k=OFFERS)
    pairs = list(zip(prices, regions, strict=True))
    offers: list[Fields] = [{"base_micro": price, "claims": {ISSUER: {"region": region}}} for price, region in pairs]
    text = f'policy = "p"\nversion = 1\nissuers = ["{ISSUER}"]\n[[rule]]\nname = "any"\nallow = "true"\n'
    text += "".join(f"[[rule]]\nname = 'r{number}'\ndeny = '{rule}'\n" for number, rule in enumerate(DENIES))
    ours = [read_policy(text.encode())]
    forbids = (rule.replace("offer.", "context.offer.").replace("job.", "context.job.") for rule in DENIES)
    whoever = "(principal, action, resource)"
    theirs = cedarpy.PolicySet.from_str(
        f"permit{whoever};" + "".join(f"forbid{whoever} when {{{one}}};" for one in forbids)
    )
    job, who = (
        {name: JOB[name] for name in ("region", "data_class")},
        {"principal": 'U::"a"', "action": 'A::"b"', "resource": 'R::"c"'},
    )
    contexts = ({"job": job, "offer": {"base_micro": price, "proven": {"region": region}}} for price, region in pairs)
    requests = [who | {"context": context} for context in contexts]
    allowed = [one.allowed for one in decide_each(ours, "offer", JOB, offers)]
    assert allowed == [one.allowed for one in cedarpy.is_authorized_batch(requests, theirs, [])]
    assert 0 < sum(allowed) < OFFERS
    ours_ms = median_ms(lambda: decide_each(ours, "offer", JOB, offers))
    return ours_ms, median_ms(lambda: cedarpy.is_authorized_batch(requests, theirs, []))


def main() -> None:
    dice, figures = Random(1), dict[str, float]()
    markets = {
        "900_prices": [1000 * dice.randrange(100, 1000) for _ in range(OFFERS)],
        "all_different": dice.sample(range(100_000, 1_000_000), OFFERS),
    }
    for name, prices in markets.items():
        ours_ms, cedar_ms = measured(prices)
        figures |= {
            f"{name}_ms": round(ours_ms, 1),
            f"{name}_ms_goal_max": GOAL_MS_MAX,
            f"{name}_cedar_ms": round(cedar_ms, 1),
            f"{name}_times_faster": round(cedar_ms / ours_ms, 1),
            f"{name}_times_faster_goal_min": GOAL_TIMES_MIN,
        }
    print(json.dumps({"figures": figures, "machine": facts(Path.cwd()), "peers": {"cedarpy": version("cedarpy")}}))


if __name__ == "__main__":
    main()
