"""For `scale.py`: a node without roles or transport starts on a store with many members: `_members.py FOLDER COUNT`.

It prints the processor seconds of the start, and the MiB of its own pages afterwards.
"""

from __future__ import annotations

import asyncio
import re
import sys
import time
from pathlib import Path

from tests.support.fakes.node_ports import node_ports
from tests.support.job_town import Town
from tests.support.ledger.admissions import joined

from quorate.adapters.storage.sqlite import SqliteStore
from quorate.model.serialization.codec import encode
from quorate.node.node import Node
from quorate.node.peers.membership import CHANGE
from quorate.ports import Row

ROWS_A_SAVE = 100


async def main(folder: Path, members: int) -> None:
    town, store = Town(providers=1), SqliteStore(folder / f"{members}.db")
    for start in range(0, members, ROWS_A_SAVE):
        numbers = range(1, members + 1)[start : start + ROWS_A_SAVE]
        await store.save([Row(CHANGE, one.to_bytes(8, "big"), encode(joined(town.network, one))) for one in numbers])
    began = time.process_time()
    node = Node(town.genesis, town.network, town.node, node_ports(town.genesis, town.node.node_id, store))
    if len(node.members.ids) < members:
        raise SystemExit("the node has lost members")
    own_kib = re.findall(r"RssAnon:\s*(\d+)", Path("/proc/self/status").read_text())[0]
    print(time.process_time() - began, int(own_kib) / 1024)
    await store.close()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2])))
