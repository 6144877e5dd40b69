"""Made the specimens in this folder, once. It runs under release 0.1.0 only, and nothing runs it again.

    cd CHECKOUT_OF_c45a923 && .venv/bin/python make.py OUT

    receipts/*.json       written by `quorate compute receipt` on a network of six processes
    counter.mhb           written by `quorate contract assemble`
    home.tar.xz           the home of that network, stopped with two escrows open; its sequencer was killed
    said.json             what 0.1.0 said of all this: reports, jobs, outputs (SHA-256), balances, contracts
    judged.jsonl.xz       each receipt that the tests of 0.1.0 check, forgeries too, with its report

The keys in the home were made for it and guard nothing.
"""

from __future__ import annotations

import json
import lzma
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import time
from hashlib import sha256
from pathlib import Path

import msgspec
import pytest

import quorate
from quorate import Job, ResourceLimits
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.crypto.signing import Identity
from quorate.jobs import receipts
from quorate.ledger.archive import Archive
from quorate.ledger.blocks import replay
from quorate.node import localnet
from quorate.node.config import load_genesis

OUT = Path(sys.argv[1]).absolute()
PLACE = Path("/tmp/specimen")
HOME = PLACE / "home"
REVERSE, AGGREGATION = Path("examples/guests/reverse.wasm"), Path("examples/aggregation/aggregation.wasm")
SPIN = b'(module (func (export "run") (result i32) (loop (br 0)) (i32.const 0)))'
LARGE = b"more than fits into a row. " * 1500


def command(*words):
    ran = subprocess.run([sys.executable, "-m", "quorate", *map(str, words)], capture_output=True, check=False)
    assert ran.returncode in (0, 11), ran.stderr
    return ran.stdout


def public(data):
    return Job.builder().wasm(REVERSE).public_input(data)


def sealed(data, module=REVERSE):
    return Job.builder().wasm(module).private_input(data).with_ownership_proof()


def spinning(fuel):
    return Job.builder().wasm(SPIN).limits(ResourceLimits(fuel=fuel, run_ms=30_000)).public_input(b"")


def until_running(client, job):
    while client.status(job).phase != "executing":
        time.sleep(0.01)


def run_jobs(client):
    array = Job.builder().wasm(REVERSE).private_array([b"stressed", b"level", b"live"]).with_ownership_proof()
    drafts = {
        "public": public(b"stressed").replication(3),
        "sealed": sealed(Path("examples/aggregation/input.json"), AGGREGATION).replication(3),
        "trust": public(LARGE).proof("trust"),
        "rerun": sealed(b"drawer").proof("rerun", one_in=1),
        "array": array.replication(2),
        "nonzero-exit": sealed(b"nonsense", AGGREGATION).proof("trust"),
        "out-of-fuel": spinning(100_000).proof("trust"),
        "failed": spinning(10**10).limits(ResourceLimits(fuel=10**10, run_ms=50)).proof("trust"),
        "unmatched": public(b"").regions("nowhere").timeouts(match_ms=200).proof("trust"),
    }
    jobs = {}
    for name, draft in drafts.items():
        jobs[name] = client.submit(draft.build(), key=name)
        client.wait_settled(jobs[name])
    jobs["cancelled"] = client.submit(spinning(10**10).proof("trust").build())
    until_running(client, jobs["cancelled"])
    client.cancel(jobs["cancelled"])
    client.wait_settled(jobs["cancelled"])
    return jobs


def run_contracts(seller, buyer):
    """The market knows its parties by their ids, has paid for one item, and holds the price of another."""
    command("contract", "assemble", "examples/contracts/counter.mha", "--out", OUT / "counter.mhb")
    command("contract", "build", "contracts/marketplace/marketplace.py", "--out", PLACE / "market.mhb")
    command("contract", "build", "contracts/naming/naming.py", "--wasm", "--out", PLACE / "naming.wasm")
    files = {"counter": OUT / "counter.mhb", "market": PLACE / "market.mhb", "naming": PLACE / "naming.wasm"}
    contracts = {name: seller.deploy(path.read_bytes()) for name, path in files.items()}

    def call(client, name, *words, deposit=0):
        draft = Job.builder().call(client.contract(contracts[name]), *words, deposit_micro=deposit)
        job = client.submit(draft.replication(3 if name == "counter" else 1).build())
        assert client.wait(job).call().status == "ok"
        return job

    jobs = {"call": call(seller, "counter", "add", 5)}
    call(seller, "naming", "register", b"specimen", b"here", 10_000)
    for number, price in enumerate((700, 4_000)):
        call(seller, "market", "list_item", seller.parties.node[:16], price, b"bicycle", b"blue")
        jobs["deposit"] = call(buyer, "market", "buy", number, deposit=price)
    jobs["transfer"] = call(buyer, "market", "release", 0)
    return contracts, jobs


def job_as_said(client, job):
    said = {"view": msgspec.to_builtins(client.status(job))}
    try:
        result = client.result(job)
    except quorate.QuorateError as fault:
        return said | {"error": type(fault).__name__}
    elements = [[one.status, one.exit_code, sha256(one.written).hexdigest()] for one in result.elements()]
    return said | {"status": result.status, "elements": elements, "logs": client.logs(job).hex()}


def ledger_as_said():
    shutil.copytree(HOME / "sequencer", PLACE / "copy")
    store = SqliteStore(PLACE / "copy" / "store.db")
    state, _ = replay(load_genesis(HOME), (row for _, row in store.scan("block")), archive=Archive(store.load))
    held = [one for one in state.escrows.values() if one.settlement is None]
    return {
        "supply_micro": state.supply_micro,
        "accounts": {key.hex(): [one.balance_micro, one.stake_micro] for key, one in state.accounts.items()},
        "open_escrows": [[one.agreement.requester.hex(), one.balance_micro + one.deposit_micro] for one in held],
        "heads": {key.hex(): [one.version, one.balance_micro] for key, one in state.contracts.items()},
    }


def make_home():
    net = localnet.up(HOME, 4, founding=localnet.Founding(users=2))
    sequencer = next(process.pid for process in net.processes if process.name == "sequencer")
    said = {"network": net.network.hex(), "reports": {}}
    try:
        with quorate.connect() as first, quorate.connect(user="client-2") as second:
            jobs = run_jobs(first)
            jobs["second-user"] = second.submit(sealed(b"diaper").proof("trust").build())
            second.wait(jobs["second-user"])
            said["contracts"], calls = run_contracts(first, second)
            said["states"] = {
                name: {key.hex(): value.hex() for key, value in first.contract_state(contract).items()}
                for name, contract in said["contracts"].items()
            }
            jobs |= calls | {"unsettled": first.submit(spinning(10**9).proof("trust").build())}
            jobs["open"] = first.submit(spinning(10**10).proof("trust").build())
            until_running(first, jobs["open"])
            os.kill(sequencer, signal.SIGKILL)
            first.wait(jobs["unsettled"], final=False)
            said["jobs"] = {
                name: job_as_said(second if name == "second-user" else first, job) for name, job in jobs.items()
            }
            said["list"] = [view.job for view in first.list()]
            for name in jobs.keys() - {"unmatched", "open", "second-user", "out-of-fuel", "nonzero-exit"}:
                (OUT / "receipts" / f"{name}.json").write_bytes(receipts.to_json(first.receipt(jobs[name])))
    finally:
        localnet.down(HOME)
    for path in sorted((OUT / "receipts").iterdir()):
        said["reports"][path.stem] = json.loads(command("verify", path, "--network-id", said["network"], "--json"))
    keys = HOME.glob("*/identity.key")
    said["ids"] = {path.parent.name: Identity.from_bytes(path.read_bytes()).node_id.hex() for path in keys}
    (OUT / "said.json").write_text(json.dumps(said | ledger_as_said(), indent=1, sort_keys=True) + "\n")
    with tarfile.open(OUT / "home.tar.xz", "w:xz") as archive:
        archive.add(HOME, "home", filter=without_leftovers)


def without_leftovers(member):
    """Logs and compiled code are about the machine, not about the home."""
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return None if Path(member.name).name in ("log.txt", "artefacts") else member


def record_the_tests():
    check, lines = receipts.check, {}

    def recording(receipt, *, network, checkpoint=None, now_ms=None):
        report = check(receipt, network=network, checkpoint=checkpoint, now_ms=now_ms)
        file = receipts._plain_json(receipt)
        report_of_file = check(receipt, network=network) if checkpoint or now_ms else report
        line = {"file": file.decode(), "network": network and network.hex(), "report": report_of_file.to_dict()}
        lines[json.dumps(line)] = None
        return report

    receipts.check = recording
    files = [
        *map(str, sorted(Path("tests/unit/jobs").glob("test_receipt*.py"))),
        "tests/unit/jobs/test_suite_switch.py",
    ]
    assert pytest.main(["-q", "-k", "not no_part_can_be_altered", *files]) == 0
    (OUT / "judged.jsonl.xz").write_bytes(lzma.compress("".join(f"{line}\n" for line in lines).encode()))


if __name__ == "__main__":
    os.environ["QUORATE_HOME"] = str(HOME)
    (OUT / "receipts").mkdir(parents=True)
    make_home()
    record_the_tests()
