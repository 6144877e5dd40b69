"""Shares the codes of a node's problems with the other members, for `quorate network members`.

The codes are served through peer discovery, so nodes of earlier releases never see them. Like all discovery responses
they are unsigned hints, and no decision depends on them. A node without problems does not respond.
"""

from __future__ import annotations

import asyncio
import logging

from quorate.market.offer_search import Ring
from quorate.model.nodes.node_problems import PROBLEM_KINDS, NodeProblem, select_unreported
from quorate.model.units import NodeId
from quorate.node.handlers.health import list_problems
from quorate.node.node import Node

log = logging.getLogger("quorate.node")

SUBJECT = "problems"  # the word under which discovery advertises the codes
CHECK_EVERY_S = 5.0


async def publish_problems(node: Node) -> None:
    """Keep the node's published codes up to date, and log each new problem. Runs as long as the node."""
    before: tuple[NodeProblem, ...] = ()
    while True:
        await asyncio.sleep(CHECK_EVERY_S)
        problems = list_problems(node)
        if problems == before:
            continue
        for problem in select_unreported(problems):
            if problem not in before:
                log.warning("%s; fix: %s", problem.cause, problem.fix)
        codes = " ".join(dict.fromkeys(problem.code for problem in problems))
        node.discovery.show(SUBJECT, [SUBJECT] if codes else [], codes.encode())
        before = problems


async def collect_problem_codes(node: Node) -> dict[NodeId, tuple[str, ...]]:
    """Return the codes that members report within a second, and those of `node`. Unknown codes are dropped."""
    reported = {reply.node: reply.data.split() for reply in await node.discovery.ask(Ring().pattern(SUBJECT))}
    reported[node.node_id] = [problem.code.encode() for problem in list_problems(node)]
    return {
        member: tuple(code for code in PROBLEM_KINDS if code.encode() in words) for member, words in reported.items()
    }
