"""Time, memory and size of proofs, and the native prover beside Triton VM in the same run.

Each proof is made in a process of its own, which runs this file, so that its memory can be read. The comparison needs
`cargo`, and `make prover` before it. Triton VM is built into build/bench-triton, once. `--no-peer` leaves it out.
"""

from __future__ import annotations

import json
import os
import platform
import resource
import runpy
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from _machine import facts, use_cores
from _peers import BENCH, ROOT, Missing

from quorate.client.proofs.prove import PlannedProof, ProofOptions, plan
from quorate.language import reference
from quorate.language.host import Context
from quorate.language.state import ContractState
from quorate.model.codec import encode
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.system import shipped

EXAMPLES = ROOT / "examples" / "proofs"
TRITON, TRITON_VERSION = ROOT / "build" / "bench-triton", "9.0.1"
TRITON_TURNS, OUR_TURNS = 1200, 5400
"""Both loops nearly fill their tables: 2^14 rows of Triton's, 2^16 of ours."""
SQUARES = """
from mhr import export
@export
def squares(n: int) -> int:
    total = 0
    while n != 0:
        total += n * n
        n -= 1
    return total
"""
CHECKS, PROMPTS = 9, 9
QUORATE = Path(sys.executable).with_name("quorate")
GOALS = {
    "verify_65536_rows_ms_goal_max": 50,
    "prompt_first_s_goal_max": 3,
    "prompt_warm_s_goal_max": 0.5,
    "accuracy_prove_s_goal_max": 10,
    "accuracy_memory_mib_goal_max": 1024,
    "accuracy_hidden_prove_s_goal_max": 40,
    "native_to_triton_goal_min": 10,
    "soundness_bits_goal_min": 100,
    "shipped_file_mb_goal_max": 2,
    "largest_proof_kib_goal_max": 600,
    "largest_hidden_proof_kib_goal_max": 1228,
}


def planned(case: str, folder: Path) -> PlannedProof:
    if case in ("tiny", "squares", "largest", "largest_hidden"):
        (folder / "squares.py").write_text(SQUARES)
        turns = {"n": 1 if case == "tiny" else OUR_TURNS}
        arguments = ({}, turns) if case == "largest_hidden" else (turns, {})
        rows = {"tiny": None, "largest": 262_144}.get(case, 65_536)
        return plan(folder / "squares.py", "squares", *arguments, ProofOptions(rows=rows))
    invent = runpy.run_path(str(EXAMPLES / "invent.py"))
    model, shown = {"model": invent["model"]()}, {"cases": invent["cases"](), "bar": 90}
    arguments = (shown, model) if case == "accuracy_hidden" else (shown | model, {})
    return plan(EXAMPLES / "accuracy.py", "at_least", *arguments, ProofOptions())


def prove_here(case: str, prover: str, folder: Path) -> dict[str, float]:
    job, system = planned(case, folder), shipped()
    steps: list[None] = []
    context = Context(bytes(16), bytes(16))
    reference.run(job.program.contract, job.call, ContractState(), context, lambda _: steps.append(None))
    began = time.perf_counter()
    proof = system.prove(job.program.binary, job.call, job.terms, ProverLimits(native=prover == "native"))
    prove_s = time.perf_counter() - began
    memory_kib = max(resource.getrusage(who).ru_maxrss for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    checks_ms = []
    for _ in range(CHECKS):
        began = time.perf_counter()
        system.verify(job.program.binary, proof)
        checks_ms.append(1000 * (time.perf_counter() - began))
    return {
        "instructions": len(steps),
        "rows": proof.statement.rows,
        "prove_s": round(prove_s, 2),
        "memory_mib": memory_kib // 1024,
        "proof_kib": len(encode(proof)) // 1024,
        "verify_ms": round(statistics.median(checks_ms), 1),
    }


def answer_of(*command: object) -> dict[str, float]:
    done = subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, check=True)
    figures: dict[str, float] = json.loads(done.stdout)
    return figures


def at_the_prompt(folder: Path) -> dict[str, float]:
    """The example of docs/proofs.md. A first time is one with an empty cache."""

    def took_s(cache: str, words: str, code: int = 0) -> float:
        environment, began = os.environ | {"XDG_CACHE_HOME": str(folder / cache)}, time.perf_counter()
        done = subprocess.run([QUORATE, *words.split()], cwd=folder, env=environment, capture_output=True, check=False)
        assert done.returncode == code, done
        return round(time.perf_counter() - began, 3)

    shutil.copy(EXAMPLES / "score.py", folder)
    make = "proof make score.py at_least --secret income=90000 --secret debts=4000 --arg years=9 --arg bar=700"
    check = "verify score.proof --program score.mhb"
    return {
        "prompt_make_first_s": took_s("maker", make),
        "prompt_make_warm_s": took_s("maker", make),
        "prompt_first_s": statistics.median(took_s(f"reader-{number}", check) for number in range(3)),
        "prompt_warm_s": statistics.median(took_s("reader-0", check) for _ in range(PROMPTS)),
        "prompt_warm_without_program_s": statistics.median(
            took_s("reader-0", "verify score.proof", code=11) for _ in range(PROMPTS)
        ),
    }


def triton_program() -> Path:
    """It is built for the same processor features as our native prover. Raises Missing."""
    if shutil.which("cargo") is None:
        raise Missing("cargo is not installed")
    shutil.copytree(BENCH / "peers" / "triton", TRITON, dirs_exist_ok=True)
    flags = "-Ctarget-cpu=x86-64-v3" if platform.machine() == "x86_64" else ""
    environment = os.environ | {"RUSTFLAGS": flags, "CARGO_TARGET_DIR": str(TRITON / "target")}
    command = ["cargo", "build", "--release", "--quiet"]
    done = subprocess.run(command, cwd=TRITON, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Missing(f"cannot be built: {''.join(done.stderr.strip().splitlines()[-1:])}")
    return TRITON / "target" / "release" / "triton-peer"


def beside_triton(folder: Path) -> dict[str, float]:
    if "--no-peer" in sys.argv:
        raise Missing("left out by --no-peer")
    if not shipped().has_native_prover:
        raise Missing("our native prover is not built: make prover")
    theirs = answer_of(triton_program(), TRITON_TURNS)
    ours = answer_of(sys.executable, __file__, "--prove", "squares", "native", folder)
    their_rate, our_rate = theirs["cycles"] / theirs["seconds"], ours["instructions"] / ours["prove_s"]
    return {
        **{f"triton_{name}": round(figure, 2) for name, figure in theirs.items()},
        "triton_cycles_a_second": round(their_rate),
        "native_instructions_a_second": round(our_rate),
        "native_to_triton": round(our_rate / their_rate, 1),
    }


def measured(folder: Path) -> dict[str, Any]:
    system = shipped()
    figures: dict[str, Any] = at_the_prompt(folder)
    answer_of(sys.executable, __file__, "--prove", "tiny", "shipped", folder)  # compiling must not count as proving
    for case in ("accuracy", "accuracy_hidden", "squares"):
        found = answer_of(sys.executable, __file__, "--prove", case, "shipped", folder)
        figures |= {f"{case}_{name}": figure for name, figure in found.items()}
    for case in ("largest", "largest_hidden"):  # both provers make proofs of one size, so the faster one will do
        found = answer_of(sys.executable, __file__, "--prove", case, "native", folder)
        figures[f"{case}_proof_kib"] = found["proof_kib"]
    return figures | {
        "verify_65536_rows_ms": figures.pop("squares_verify_ms"),
        "soundness_bits": min(one.bits for one in system.soundness()),
        "shipped_file_mb": round(len(system.file) / 10**6, 2),
    }


def main() -> None:
    use_cores(2)
    with tempfile.TemporaryDirectory() as name:
        folder, missing, peers = Path(name), {}, {}
        figures = measured(folder)
        try:
            figures |= beside_triton(folder)
            peers["triton-vm"] = TRITON_VERSION
        except Missing as lack:
            missing["triton-vm"] = str(lack)
        print(json.dumps({"figures": figures | GOALS, "machine": facts(folder), "peers": peers, "missing": missing}))


if __name__ == "__main__":
    if sys.argv[1:2] == ["--prove"]:
        print(json.dumps(prove_here(sys.argv[2], sys.argv[3], Path(sys.argv[4]))))
    else:
        main()
