"""Simulated nodes: 100 and 1,000 production nodes in one process, on virtual time, with pretended guests.

Each hundred providers have one requester's node and two quorum jobs. A world lasts one minute. Letters are all
messages, also the questions and answers of the mesh, but not what Zenoh itself sends to keep links and tokens.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import resource
import sys
import time
from pathlib import Path

from _machine import facts

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.world.crowd import letters_a_node, play_crowd
from tests.world.world import World

LASTS_S = 60


def fleet(providers: int) -> dict[str, float]:
    async def story(world: World) -> None:
        await world.work(providers // 50)
        await asyncio.sleep(LASTS_S - asyncio.get_running_loop().time())

    began = time.process_time()
    world = play_crowd(story, providers, nodes=providers // 100)
    return {
        f"cpu_s_{providers}": round(time.process_time() - began, 1),
        f"letters_a_node_{providers}": round(letters_a_node(world), 1),
        f"jobs_completed_{providers}": world.ends()["completed"],
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--providers", type=int, default=1_000)
    large = parser.parse_args().providers
    figures = fleet(100) | fleet(large)
    figures["letters_ratio"] = round(figures[f"letters_a_node_{large}"] / figures["letters_a_node_100"], 2)
    figures["memory_mib"] = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    print(json.dumps({"figures": figures, "machine": facts(Path.cwd()), "peers": {}}))


if __name__ == "__main__":
    main()
