"""Made the specimens in this folder, in `../verified` and in `../evm`, once. It runs under release 0.4.0 only.

    cd CHECKOUT_OF_0d0b96f75 && PYTHONPATH=. .venv/bin/python make.py OUT [NETWORK...]

    local.tar.xz        all that the local network of 0.3.0 has, made by the same commands, and a native service
    handed_over.tar.xz  a server whose sequencer has handed over to a validator, a provider that sells an added model,
                        and the directory of that model
    model.tar.xz        what `function add` wrote for that model into the folder of the native runtime
    NETWORK.json        when the network was stopped, and what 0.4.0 answered to commands with --json before that

Logs and compiled programs are left out. The keys were made for these homes and guard nothing.
"""

from __future__ import annotations

import importlib.util
import os
import shutil
import sys
import tarfile
from pathlib import Path
from typing import Any

from tests.support.tiny_encoder import write_encoder

from quorate.adapters.consensus.cometbft.process import find_engine
from quorate.execute.native.store import NativeStore
from quorate.execute.runtimes.store import RuntimeStore

SPEC = importlib.util.spec_from_file_location("earlier", "tests/releases/0.3.0/home/make.py")
earlier = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(earlier)
quorate, ask, attempt, until = earlier.quorate, earlier.ask, earlier.attempt, earlier.until
MODEL_SEED = 40
"""No other test adds a model with these weights, so none has its name."""


def local() -> dict[str, Any]:
    quorate("local", "localnet up --nodes 4 --door 127.0.30.9:10300")
    quorate("local", "serve notes/app.py --name diary --edition 3 --days 300 --spend-day 1000000")
    for word in ("one", "two"):
        quorate("local", f"service send diary {word}")
    earlier.keep_receipt("local", "service receipt diary 1", "service_of_edition_3.json")
    native = earlier.answers("local", "service show diary", "service logs diary")
    said = earlier.local()
    return said | {"answers": said["answers"] | native}


def buy() -> str:
    line = "reverse.wasm --input word.txt --proof trust"
    until(lambda: attempt("server", f"quote {line}")[0] == 0)
    job = ask("server", f"run {line}")["job"]
    earlier.settled("server")
    return str(job)


def handed_over() -> dict[str, Any]:
    os.environ["QUORATE_COMETBFT"] = str(shutil.copy(find_engine(), earlier.WORK))  # the settings keep this path
    quorate("server", "network create --listen 127.0.30.5:10300")
    quorate("provider", f"node join {ask('server', 'network invite')['line']} --name lab-1")
    jobs = [buy()]
    quorate("server", "ledger hand-over")
    jobs.append(buy())
    write_encoder(Path("encoder"), MODEL_SEED)
    model = ask("provider", "function add ./encoder")["name"]
    line = f"{model} 'the river rose' --proof trust"
    until(lambda: attempt("server", f"quote {line}")[0] == 0)
    embedded = ask("server", f"run {line}")
    *_, newest = sorted(set(earlier.settled("server")) - set(jobs))
    for job, name in zip((*jobs, newest), ("before_a_handover", "after_a_handover", "added_model"), strict=True):
        earlier.keep_receipt("server", f"receipt {job}", f"{name}.json")
    folder = NativeStore().folder
    with tarfile.open(earlier.OUT / "model.tar.xz", "w:xz") as archive:
        for path in (folder / f"{model}.json", *folder.glob(f"model-{model}-*")):
            archive.add(path, path.name)
    lines = ("ledger status", "network governors", "network members", "account", "list")
    said = earlier.answers("server", *lines, *(f"{verb} {job}" for job in jobs for verb in ("status", "result")))
    return {"jobs": jobs, "model": model, "embedded": embedded, "answers": said}


def main() -> None:
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_GATEWAY_PORT": "0", "TZ": "UTC"}
    wanted = sys.argv[2:] or ["local", "handed_over"]
    os.environ |= {"QUORATE_RUNTIMES": str(RuntimeStore().folder), "HOME": str(earlier.WORK)}
    if "local" in wanted:
        earlier.freeze(local, ("local",), "ann", "ben", "files")
    if "handed_over" in wanted:
        earlier.freeze(handed_over, ("provider", "server"), "files")


if __name__ == "__main__":
    main()
