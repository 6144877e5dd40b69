"""Writes `tests/vectors/sealed_job.json`: one private job with fixed draws, which every SDK must make to the byte.

Wraps and signatures are random, so an SDK can only open and verify them. They stay as long as the rest does.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from quorate import Job
from quorate.client.keys.job_keys import wrapped_for
from quorate.client.keys.sealing import Parties, seal
from quorate.crypto.digests import digest
from quorate.crypto.sealing import result_tag, seal_to
from quorate.crypto.signing import Identity
from quorate.crypto.vault import Vault, grant_key
from quorate.crypto.wrapping import SealKey, wrap
from quorate.model.runs.output import Output
from quorate.model.serialization.codec import encode
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import Digest, Millis, NodeId
from quorate.privacy.tiers.sealed import input_info, output_info

ROOT = Path(__file__).parents[3]
FILE = ROOT / "tests" / "vectors" / "sealed_job.json"
RANDOM = ("wrap", "copy", "granted", "signature")
UNIT, REPEAT = b"[44900,62683,91200]", 7000


def _fixed(name: str) -> Digest:
    return digest("sealed job vector", name.encode())


def vector() -> dict[str, Any]:
    user, vault = Identity.generate(DEFAULT_SUITE, lambda size: _fixed("user")), Vault(_fixed("vault"))
    parties = Parties(_fixed("network"), user.node_id, NodeId(_fixed("node")))
    builder = Job.builder().wasm(ROOT / "examples" / "aggregation" / "aggregation.wasm").proof("quorum")
    draft = builder.private_input(UNIT * REPEAT).with_ownership_proof().replication(3).allow("ray").build()
    draws = [_fixed(name) for name in ("nonce", "content key", "salt", "proof")]
    left = iter(draws)
    made = seal(draft, parties, Millis(1_766_000_000_000), lambda size: next(left), vault)
    assert made.keys is not None
    agreement, member, member_key = _fixed("agreement"), NodeId(_fixed("member")), SealKey(_fixed("member seed"))
    info = input_info(made.job, agreement, member, member_key.public)
    output = encode(Output(status="success", exit_code=0, stdout=b'{"count":3}', files=()))
    found = {
        "vault_file": vault.to_bytes(),
        "identity_file": user.to_bytes(),
        "requester": user.node_id,
        "input_unit": UNIT,
        "core": encode(made.job.core),
        "job": made.body,
        "job_id": made.job_id,
        "ciphertext_digest": made.job.input_digest,
        "kept": made.kept,
        "agreement": agreement,
        "member": member,
        "member_seed": member_key.seed,
        "input_info": info,
        "output": output,
        "tag": result_tag(made.keys.out_key, made.job_id, agreement, output),
        "wrap": wrap(member_key.public, made.keys.input_secret, info),
        "copy": seal_to(
            made.job.core.result_key, output, output_info(made.job, agreement, member, "result"), os.urandom
        ),
        "granted": wrapped_for(made.keys, user.node_id, grant_key(user).public),
        "signature": user.sign("batch", parties.network, Digest(made.job_id)),
    }
    return {"draws": [draw.hex() for draw in draws], "input_repeat": REPEAT} | {
        name: data.hex() for name, data in found.items()
    }


def is_current() -> bool:
    blank = dict.fromkeys(RANDOM)
    return FILE.exists() and bool(json.loads(FILE.read_text()) | blank == vector() | blank)


if __name__ == "__main__" and not is_current():
    FILE.write_text(json.dumps(vector(), indent=1) + "\n")
