"""`quorate run --each` over small files, beside a loop that starts one job for each of them."""

from __future__ import annotations

import json
from pathlib import Path

from _measure import QUORATE, Figure, report, require_equal, run, sized, workplace
from _network import network

import quorate

FILES = sized(64, 4)
COMMAND = '(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32))) (memory (export "memory") 1) {})'
METHOD = "A WASI command that does nothing, at four local providers, after one job that has compiled it."


def main() -> None:
    with workplace(), network(4) as net:
        Path("idle.wat").write_text(COMMAND.format('(func (export "_start"))'))
        names = [f"{number}.txt" for number in range(FILES)]
        for name in names:
            Path(name).write_text(name)
        start = (QUORATE, "--home", net.home, "run", "--json")
        run(*start, "idle.wat")
        printed, our_s = run(*start, "--each", "*.txt", "idle.wat")
        loop = [run(*start, "--file", name, "idle.wat", name) for name in names]
        ours = json.loads(printed)
        require_equal([one["status"] for one in ours["elements"]], ["success"] * FILES)
        with quorate.connect(net.home) as compute:
            views = compute.wait_all([json.loads(printed)["job"] for printed, _ in loop])
    name = f"`--each` for {FILES} small files"
    peer = "a loop of `quorate run`"
    seconds = Figure(name, "s", our_s, peer, sum(seconds for _, seconds in loop), at_most=0.25)
    loop_micro = sum(view.paid_micro for view in views)
    report(METHOD, [seconds, Figure(f"Price of {name}", "micro-credits", ours["paid_micro"], peer, loop_micro)])


if __name__ == "__main__":
    main()
