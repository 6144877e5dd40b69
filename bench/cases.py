"""Cases on a real network. First the processor time of a case of one step, beside the same job by hand. Then two agents
with the same keys get the same events, and are killed at random: `python bench/cases.py [EVENTS KILLS]`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import signal
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from _machine import facts
from _network import ECHO, Network, network, processor_s

from quorate import Job
from quorate.client.client import Client, aconnect
from quorate.client.drafting.defaults import AskedLimits
from quorate.crypto.signing import Identity
from quorate.errors import NoNetwork
from quorate.model.grant import did_of
from quorate.node.deployment.agents import running_agents
from quorate.products.clauses.agent.control import start_agent
from quorate.products.clauses.client.clauses import Clauses
from quorate.products.clauses.rules.events import signed_event
from quorate.products.clauses.rules.log_entries import file_name
from quorate.receipt.verify import check
from quorate.texts.signed import CLAUSE_TYPE, sign

EVENTS, KILLS, ROUNDS, JOBS_IN_A_ROUND = 1_000, 100, 4, 15
GOAL = 1.2
AGENTS = ("one", "two")


def clause(owner: Identity, name: str, steps: int) -> bytes:
    did = did_of(owner.node_id)
    text = f'clause = "{name}"\nversion = 1\nregion = "TG"\ndomain = "bench"\nrisk = "none"\nneeded = 1\n'
    text += f'authorities = ["{did}"]\n[on]\nevent = "{name}"\nfrom = ["{did}"]\nwhen = "event.data.n >= 0"\n'
    for number in range(steps):
        source = f"steps.s{number - 1}" if number else "event.data"
        text += f'[[step]]\nname = "s{number}"\nrun = "echo.wat"\nprivate = true\ninput = {{ stdin = "{source}" }}\n'
    text += f'[files]\n"echo.wat" = "{file_name(ECHO.encode())}"\n'
    return sign(CLAUSE_TYPE, text.encode(), owner).to_bytes()


def event(owner: Identity, source: str, number: int) -> bytes:
    fields = {"specversion": "1.0", "id": f"ev-{number}", "source": source, "type": "bench", "region": "TG"}
    payload = json.dumps(fields | {"data": {"n": number}}).encode()
    return signed_event(payload, owner, time.time_ns() // 1_000_000).to_bytes()


async def processor_times(running: Network, client: Client) -> dict[str, Any]:
    """Every process counts, also the agent and the workers. The ways take turns, one job at a time."""
    owner = client.proposer.draw_verifier.identity
    start_agent(running.home)
    await client.clauses.publish(clause(owner, "one", 1), {"echo.wat": ECHO.encode()})
    (agent,) = running_agents(running.home, "main")
    events = [event(owner, "one", number) for number in range((ROUNDS + 1) * JOBS_IN_A_ROUND)]

    async def by_hand() -> str:
        job = Job.builder().wasm(ECHO).private_input(os.urandom(8)).with_ownership_proof().everyday(AskedLimits())
        result = await client.run((await client.fit(job.away().build())).draft)
        assert result.ok
        return result.job

    async def by_hand_verified() -> None:
        assert check(await client.receipt(await by_hand()), network=client.parties.network).outcome == "valid"

    async def case() -> None:
        (effect,) = (await client.clauses.send_event(events.pop())).effects
        assert (await client.clauses.wait(effect.case)).state == "done"

    def used_s() -> float:
        return processor_s(agent.pid) + sum(use.cpu_s + use.workers_cpu_s for use in running.use().values())

    ways: list[Callable[[], Awaitable[object]]] = [by_hand, by_hand_verified, case]
    spent_ms = dict.fromkeys((way.__name__ for way in ways), 0.0)
    for number in range(ROUNDS + 1):
        for way in ways:
            before_s = used_s()
            for _ in range(JOBS_IN_A_ROUND):
                await way()
            spent_ms[way.__name__] += bool(number) * 1000 * (used_s() - before_s) / (ROUNDS * JOBS_IN_A_ROUND)
    return {f"{name}_cpu_ms": round(ms, 1) for name, ms in spent_ms.items()} | {
        "case_by_hand": round(spent_ms["case"] / spent_ms["by_hand"], 2),
        "case_by_hand_goal_max": GOAL,
        "case_by_hand_verified": round(spent_ms["case"] / spent_ms["by_hand_verified"], 2),
    }


async def insisting(ask: Callable[..., Awaitable[Any]], *given: Any, **named: Any) -> Any:
    while True:
        with contextlib.suppress(NoNetwork):
            return await ask(*given, **named)
        await asyncio.sleep(0.1)


async def with_kills(home: Path, client: Client, events: int, kills: int) -> dict[str, Any]:
    """Each kill follows a new portion of events, so that it hits open cases."""
    owner, agents = client.proposer.draw_verifier.identity, [client.clauses.of_agent(home, name) for name in AGENTS]
    for name, agent in zip(AGENTS, agents, strict=True):
        start_agent(home, name)
        await agent.publish(clause(owner, "three", 3), {"echo.wat": ECHO.encode()})
    jobs_before, began_s = await jobs_at_node(client), time.monotonic()
    for kill in range(kills):
        for number in range(events * kill // kills, events * (kill + 1) // kills):
            signed = event(owner, "three", number)
            await asyncio.gather(*(insisting(agent.send_event, signed) for agent in agents))
        await asyncio.sleep(random.uniform(0, 1))
        for process in running_agents(home, name := random.choice(AGENTS)):
            os.kill(process.pid, signal.SIGKILL)
        while running_agents(home, name) == [process]:
            await asyncio.sleep(0.01)
        await asyncio.to_thread(start_agent, home, name)
    ends = [await ends_of(agent, events) for agent in agents]
    jobs = await jobs_at_node(client) - jobs_before
    found = {"events": events, "kills": kills, "jobs": jobs, "ends_of_one": ends[0], "ends_of_two": ends[1]}
    return found | {
        "seconds": round(time.monotonic() - began_s),
        "exact": (jobs, *ends) == (3 * events, events, events),
    }


async def ends_of(agent: Clauses, events: int) -> int:
    while (state := await agent.agent()).cases_open + state.cases_waiting:
        await asyncio.sleep(1)
    cases = (await agent.cases(limit=events + 1)).cases
    for case in cases:
        if case.state != "done":
            print(case.short, case.state, case.reason, file=sys.stderr)
    return sum(case.state == "done" for case in cases)


async def jobs_at_node(client: Client) -> int:
    count, page = 0, await client.page(500)
    while page.next:
        count, page = count + len(page.jobs), await client.page(500, cursor=page.next)
    return count + len(page.jobs)


async def measured(running: Network, events: int, kills: int) -> dict[str, Any]:
    async with await aconnect(running.home) as client:
        figures = await processor_times(running, client)
        return figures | await with_kills(running.home, client, events, kills)


def main() -> None:
    events, kills = map(int, sys.argv[1:] or (EVENTS, KILLS))
    with network(4) as running:
        figures = asyncio.run(measured(running, events, kills))
        machine = facts(running.home)
    figures["goal_met"] = figures["exact"] and figures["case_by_hand"] <= GOAL
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
