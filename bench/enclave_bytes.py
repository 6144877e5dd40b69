"""Bytes of a job in the SIMULATED enclave, beside the same sealed job without. It says nothing about real hardware.

Counted are the letters and blobs that the nodes send each other, and the bodies between client and node.
"""

from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path
from typing import Any

from _machine import facts
from _network import ROOT, network

from quorate import Job, aconnect
from quorate.attestation.simulated import MAGIC
from quorate.model.codec import encode
from quorate.node.deployment.configs import Switches

GOAL_MAX = 1.02
JOBS, MEMBERS = 5, 3
SIZES = {"small": 1_000, "large": 1_000_000}
PROGRAM = ROOT / "examples" / "guests" / "reverse.wasm"


async def traffic(home: Path, size: int, *, in_enclave: bool) -> tuple[int, int]:
    """The bytes of one job, and those of the evidence among them. JSON has it in hexadecimal."""
    builder = Job.builder().wasm(PROGRAM).private_input(os.urandom(size)).with_ownership_proof().replication(MEMBERS)
    draft = (builder.privacy("enclave").allow("sim-enclave") if in_enclave else builder).build()
    async with await aconnect(home) as client:
        first = await client.run(draft)  # members fetch the program only once
        sent: list[bytes] = []
        answer = client._api._answer

        async def counted(method: str, path: str, body: bytes | None, *rest: Any, **named: Any) -> Any:
            found = await answer(method, path, body, *rest, **named)
            sent.extend((body or b"", found.body))
            return found

        evidence = (await client.receipt(first.job)).evidence
        client._api._answer = counted  # type: ignore[method-assign,assignment]
        before = {log: log.stat().st_size for log in home.glob("*/wire.log")}
        for _ in range(JOBS):
            assert (await client.run(draft)).ok
    sent += [log.read_bytes()[start:] for log, start in before.items()]
    each = sum(len(encode(found)) for found in evidence) // max(1, len(evidence))
    return sum(map(len, sent)) // JOBS, each * sum(
        data.count(MAGIC) + 2 * data.count(MAGIC.hex().encode()) for data in sent
    ) // JOBS


def main() -> None:
    figures: dict[str, float] = {}
    with network(MEMBERS, Switches(wire_log=True, sim_enclave=True)) as running:
        for name, size in SIZES.items():
            sealed, _ = asyncio.run(traffic(running.home, size, in_enclave=False))
            whole, evidence = asyncio.run(traffic(running.home, size, in_enclave=True))
            figures |= {
                f"{name}_input_bytes": size,
                f"{name}_sealed_bytes": sealed,
                f"{name}_enclave_bytes": whole,
                f"{name}_evidence_bytes": evidence,
                f"{name}_without_evidence_to_sealed": round((whole - evidence) / sealed, 3),
                f"{name}_without_evidence_to_sealed_goal_max": GOAL_MAX,
            }
        print(json.dumps({"figures": figures, "machine": facts(running.home), "peers": {}}))


if __name__ == "__main__":
    main()
