"""What an engine learns from other engines over the mesh, where certificates prove who speaks."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from typing import Annotated

import msgspec

from quorate.adapters.consensus.cometbft.rpc import HeaderQuestion, has_result
from quorate.adapters.consensus.cometbft.settings import TrustedBlock
from quorate.model.units import Count, NodeId
from quorate.ports import Colleagues


class Introduction(msgspec.Struct, frozen=True):
    """The id and address of an engine, its oldest block, and the height of its newest snapshot. 0 means none."""

    peer: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{40}\Z")]
    address: Annotated[str, msgspec.Meta(pattern=r"^[\w.:\[\]-]{3,260}\Z")]
    first_block: Count
    snapshot: Count


class Introductions:
    def __init__(self, colleagues: Colleagues) -> None:
        self._colleagues = colleagues
        self._said: dict[NodeId, Introduction] = {}

    def current(self) -> dict[NodeId, Introduction]:
        known = self._colleagues.known()
        return {colleague: said for colleague, said in self._said.items() if colleague in known}

    def admits(self, peer: str) -> bool:
        return any(said.peer == peer for said in self.current().values())

    def hear(self, colleague: NodeId, data: bytes) -> Introduction | None:
        """None if `data` is no introduction. A colleague keeps its id, so it cannot bring in many engines."""
        try:
            said = msgspec.json.decode(data, type=Introduction)
        except (msgspec.MsgspecError, ValueError, RecursionError):
            return None
        if self._said.get(colleague, said).peer != said.peer:
            return None
        self._said[colleague] = said
        return said

    def lack_block(self, height: int) -> bool:
        """Whether all others have removed this block, and one of them is honest."""
        firsts = {colleague: said.first_block for colleague, said in self.current().items() if said.first_block}
        return min(firsts.values(), default=0) > height and self._colleagues.vouch(frozenset(firsts))

    async def trusted_block(self) -> TrustedBlock | None:
        """The block after the newest snapshot, if an honest validator is among those that name the same hash."""
        asked = self.current()
        for height in sorted({said.snapshot + 1 for said in asked.values() if said.snapshot}, reverse=True):
            question = msgspec.json.encode(HeaderQuestion("commit", {"height": str(height)}))
            answers = await asyncio.gather(*(self._colleagues.ask(colleague, question) for colleague in asked))
            naming: defaultdict[str, set[NodeId]] = defaultdict(set)
            for colleague, answer in zip(asked, answers, strict=True):
                naming[_block_hash(answer)].add(colleague)
            for named, who in naming.items():
                if named and self._colleagues.vouch(frozenset(who)):
                    return TrustedBlock(height, named)
        return None

    async def header(self, question: bytes) -> bytes:
        """The result that most colleagues give, or else an error. The engine checks the signatures in it."""
        answers = await asyncio.gather(*(self._colleagues.ask(colleague, question) for colleague in self.current()))
        return max(filter(None, answers), key=lambda one: (has_result(one), answers.count(one)), default=b"")


def _block_hash(answer: bytes) -> str:
    with contextlib.suppress(msgspec.MsgspecError, LookupError, TypeError, ValueError, RecursionError):
        return bytes.fromhex(msgspec.json.decode(answer)["result"]["signed_header"]["commit"]["block_id"]["hash"]).hex()
    return ""
