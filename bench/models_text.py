"""A chat model in a provider's worker, beside the publisher's weights in transformers, and the cost of a spot check.

The CPU time covers the prompts, but not loading. Our memory is the peak PSS of all processes of the function; the
peer's is its peak RSS.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import operator
import os
from itertools import takewhile
from pathlib import Path

from _measure import Figure, report, require_equal, sized, workplace
from _peers import run_peer
from models_speech import Provider

from quorate.execute.engine import Execution
from quorate.execute.functions.catalogue import catalogue, models_of
from quorate.execute.functions.catalogue.hub import download
from quorate.execute.functions.model_install import ModelInstaller
from quorate.execute.warm_workers.templates import ONE_THREAD

PROMPTS = (
    "Explain how tides work.",
    "Write a letter that asks a landlord to repair the heating.",
    "Write a Python function that merges two sorted lists.",
)[: sized(3)]
TOKENS = sized(128, 32)
ARGUMENTS = (f"max_tokens={TOKENS}", "format=json")
METHOD = (
    "{model} writes {tokens} tokens for {count} short prompts, one run. Each side has one thread and greedy search. "
    "Our weights have 8 bits. {same} tokens come before an answer first differs."
)


async def measure(provider: Provider) -> tuple[list[Execution], list[Execution]]:
    """The runs that write, and those that check."""
    writes, checks = [], []
    try:
        for prompt in PROMPTS:
            data = json.dumps({"messages": [{"role": "user", "content": prompt}]}).encode()
            writes.append(await provider.call(data, *ARGUMENTS))
            checks.append(await provider.call(data, *ARGUMENTS, expected=writes[-1].output))
            require_equal(checks[-1].output, writes[-1].output)
    finally:
        await provider.engine.close()
    return writes, checks


def common_length(ours: list[int], theirs: list[int]) -> int:
    return sum(takewhile(bool, map(operator.eq, ours, theirs)))


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    python, meaning = os.environ.get("BENCH_PEER_PYTHON"), "a Python with transformers and torch; or BENCH_PEER_PYTHON"
    parser.add_argument("--peer-python", type=Path, default=python, required=not python, help=meaning)
    parser.add_argument("--model", default="smollm2-135m", choices=[model.name for model in models_of("chat")])
    parser.add_argument("--tiny", action="store_true", help="only one short answer")
    return parser.parse_args()


def main() -> None:
    given = options()
    model, python = catalogue()[given.model], given.peer_python.absolute()
    os.environ.update(ONE_THREAD)
    with workplace() as folder:
        ModelInstaller(model, lambda _: None).install(None, lambda _: contextlib.nullcontext(lambda _: None))
        provider = Provider(model)
        writes, checks = asyncio.run(measure(provider))
        for file in model.files:
            Path(file.path).symlink_to(download(model, file))
        peer = run_peer(python, "text", folder, TOKENS, *PROMPTS)
    answers = [json.loads(run.output)["tokens"] for run in writes]
    tokens, their_tokens = sum(map(len, answers)), sum(map(len, peer["answers"]))
    same = sum(map(common_length, answers, peer["answers"]))
    write_s, check_s = (sum(run.cpu_ms for run in runs) / 1000 for runs in (writes, checks))
    name = f"transformers {peer['version']}, float32"
    figures = [
        Figure("Writing a text", "tokens/s", tokens / write_s, name, their_tokens / peer["cpu_s"], at_least=0.7),
        Figure("Memory to write", "MiB", provider.peak_kib / 1024, name, peer["peak_kib"] / 1024, at_most=1.5),
        Figure("CPU to check the texts", "s", check_s, "writing them", write_s),
    ]
    report(METHOD.format(model=model.name, tokens=tokens, count=len(PROMPTS), same=same), figures)


if __name__ == "__main__":
    main()
