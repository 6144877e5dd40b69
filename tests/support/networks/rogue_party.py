"""A provider that misbehaves in sessions, as a process of a real network. The file `rogue.way` in its folder names a
lie, a fault of frames, or the moment at which it is killed (`tests/support/shares/sessions.py`).

    python rogue_party.py FOLDER/config.json
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from functools import cache
from pathlib import Path
from typing import Any

from quorate.adapters.transport.key_names import Channel
from quorate.adapters.transport.zenoh import ZenohTransport
from quorate.api import node_process
from quorate.execute.parties.process import attempt
from quorate.model.serialization.codec import type_tag
from quorate.node import wiring
from quorate.node.roles.provider.role import Provider
from quorate.products.shares.node import engine

ENTRY = str(Path(__file__))
WAY = "rogue.way"


def main() -> None:
    sys.path.insert(0, str(Path(__file__).parents[3]))
    from tests.support.shares.sessions import ATTEMPTS, FRAME_FAULTS, is_moment, number_of
    from tests.world.simulation.parties import ThreadParties

    way = Path(sys.argv[-1]).with_name(WAY).read_text

    @cache
    def way_of(agreement: bytes) -> str:
        """A late message of an earlier job must not count as the moment."""
        return way()

    def die() -> None:
        os.kill(os.getpid(), signal.SIGKILL)

    class RogueTransport(ZenohTransport):
        def send_frame(self, peer: Any, frame: bytes) -> None:
            word = way_of(frame[:32])
            if is_moment(int(word) if word.isdigit() else word, frame):
                die()
            for sent in FRAME_FAULTS[word](frame) if word in FRAME_FAULTS and number_of(frame) == 3 else [frame]:
                super().send_frame(peer, sent)

    class Mortal(Provider):
        def _send(self, key: bytes, effect: Any, turn: Any) -> None:
            if type_tag(effect.value) == "commit" and way_of(key) == "claim":
                self.node.spawn(self._die_once_heard())
            elif type_tag(effect.value) == "delivery" == way_of(key):
                die()
            else:
                super()._send(key, effect, turn)

        async def _die_once_heard(self) -> None:
            """A kill takes along the frames that the transport has not sent yet."""
            streams = self.node.ports.transport._post._streams
            while any(each[Channel.PARTIES].kept_bytes for each in streams.values()):
                await asyncio.sleep(0.01)
            die()

    parties = ThreadParties()
    parties.attempt = lambda order, talk: ATTEMPTS.get(way(), attempt)(order, talk)
    wiring.ZenohTransport = RogueTransport
    wiring.Provider = Mortal
    engine.JailedParties = lambda settings: parties
    node_process.main()


if __name__ == "__main__":
    main()
