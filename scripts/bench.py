"""Runs the benchmarks in `bench/`, and writes the pages of results and the table of figures in the README.

A benchmark is a program `bench/<name>.py` whose last line of output comes from `report` in `bench/_measure.py`. Each
runs alone, on two cores, and its section is written as soon as it ends. If one fails, the others still run.
"""

from __future__ import annotations

import argparse
import compileall
import contextlib
import json
import math
import os
import platform
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
CORES = 2
SCRIPT_SECONDS_MAX = 1200
CLEAN_UP_SECONDS_MAX = 30
COLUMNS = ("figure", "Quorate", "peer", "peer's", "ratio", "goal")
HEADLINES = ("first_rerun", "bundles", "native", "run_prompt", "whole_path", "durable_jobs", "shares")
"""The README shows the first row of each."""
ANALYSIS_PREFIXES = ("bundles", "clusters", "compilers", "first_", "leak", "numba_", "project_", "sandboxes", "verify_")
PRODUCT_PREFIXES = ("contract_", "models", "proof_", "service_", "shares", "static_sites", "table_")
DATA_PREFIXES = ("container_", "data_", "large_", "long_link", "segment_pause")
PAGES = {
    "ANALYSES.md": ANALYSIS_PREFIXES,
    "DATA.md": DATA_PREFIXES,
    "PRODUCTS.md": PRODUCT_PREFIXES,
    "SCALE.md": ("scale",),
    "TOURNAMENTS.md": ("tournament",),
    "RESULTS.md": ("",),
}
"""A benchmark is written to the first page that has a prefix of its name."""
README_TABLE = re.compile(r"(?<=<!-- figures: written by make bench -->\n).*?(?=<!-- end of figures -->)", re.DOTALL)
INTRODUCTION = """# Results

[How to read them](README.md); [authors and readers](ANALYSES.md); [jobs and networks](RESULTS.md);
[large data](DATA.md); [products](PRODUCTS.md); [scale](SCALE.md); [cheating](TOURNAMENTS.md)
"""


class BenchmarkFailed(Exception):
    """A benchmark gave no figures. The text says why."""


def number(value: float) -> str:
    """Three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    places = max(0, 2 - math.floor(math.log10(abs(rounded)))) if rounded else 0
    return f"{rounded:,.{places}f}"


def goal(ratio: float, at_most: float | None, at_least: float | None) -> str:
    if at_most is not None:
        text, is_met = f"at most {at_most:g}", ratio <= at_most
    elif at_least is not None:
        text, is_met = f"at least {at_least:g}", ratio >= at_least
    else:
        return ""
    return text if is_met else f"{text}: **missed**"


def cells(figure: dict[str, Any]) -> tuple[str, ...]:
    ratio = figure["ours"] / figure["theirs"]
    ours, theirs = (f"{number(figure[side])} {figure['unit']}" for side in ("ours", "theirs"))
    bound = goal(ratio, figure.get("at_most"), figure.get("at_least"))
    return figure["name"], ours, figure["peer"], theirs, number(ratio), bound


def table(columns: tuple[str, ...], rows: Iterable[Iterable[str]]) -> str:
    head, *lines = (f"| {' | '.join(row)} |\n" for row in (columns, *rows))
    return "".join([head, "|-" * len(columns), "|\n", *lines])


def split_page(page: str) -> tuple[str, dict[str, str]]:
    """The head of a page of results, and the text of each section by its name."""
    head, *rest = re.split(r"\n## (\w+)\n\n", page)
    return head, dict(zip(rest[::2], rest[1::2], strict=True))


def name_page(benchmark: str) -> str:
    return next(page for page, prefixes in PAGES.items() if benchmark.startswith(prefixes))


def read_pages() -> tuple[str, dict[str, str]]:
    """Return the head that the pages share, and the sections of all of them."""
    paths = (ROOT / "bench" / name for name in PAGES)
    pages = [split_page(path.read_text()) for path in paths if path.exists()]
    if not pages:
        return describe_run(), {}
    return pages[0][0], {name: text for _, sections in pages for name, text in sections.items()}


def describe_run() -> str:
    return f"{INTRODUCTION}\n{machine()}\n"


def with_headlines(readme: str, sections: dict[str, str]) -> str:
    """The README with the figures of these sections, without their goals."""
    first_rows = (re.search(r"\|-\|\n\| (.*) \|\n", sections.get(name, "")) for name in HEADLINES)
    headlines = table(COLUMNS[:-1], (row[1].split(" | ")[:-1] for row in first_rows if row))
    return README_TABLE.sub(lambda _: f"\n{headlines}\n", readme)


def write_pages(head: str, sections: dict[str, str]) -> None:
    pages: dict[str, str] = {}
    for name in filter(sections.__contains__, scripts()):
        pages[name_page(name)] = pages.get(name_page(name), head) + f"\n## {name}\n\n{sections[name]}"
    for file_name, page in pages.items():
        (ROOT / "bench" / file_name).write_text(page)
    readme = ROOT / "README.md"
    readme.write_text(with_headlines(readme.read_text(), sections))


def machine() -> str:
    found = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    processor = found[1] if found else platform.machine()
    memory_gib = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    system = f"Linux {platform.release().partition('-')[0]}, Python {platform.python_version()}"
    return f"Machine: {len(cores())} cores of {processor}, {memory_gib:.0f} GiB, {system}."


def cores() -> list[int]:
    return sorted(os.sched_getaffinity(0))[:CORES]


def prepare_child() -> None:
    os.sched_setaffinity(0, cores())
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a shell's background job would ignore it


def output_of(script: Path, options: list[str]) -> str:
    """Raises BenchmarkFailed."""
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}  # or every start of Python would compile
    command = [sys.executable, str(script), *options]
    # A file, because the end of a pipe never comes while a stray child of the script holds it.
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen(command, cwd=ROOT, env=environment, stdout=output, preexec_fn=prepare_child)
        try:
            process.wait(SCRIPT_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGINT)  # so that it takes its networks down
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEAN_UP_SECONDS_MAX)
            process.kill()
            process.wait()
            raise BenchmarkFailed(f"no end after {SCRIPT_SECONDS_MAX} s") from None
        if process.returncode:
            raise BenchmarkFailed(f"exit code {process.returncode}")
        output.seek(0)
        return output.read()


def rendered(output: str) -> str:
    """The method and the table of the report on the last line. Raises BenchmarkFailed."""
    try:
        report = json.loads(output.splitlines()[-1])
        return f"{report['method']}\n\n{table(COLUMNS, map(cells, report['figures']))}"
    except (ValueError, LookupError, TypeError, ArithmeticError):
        raise BenchmarkFailed("its last line is no report") from None


def scripts() -> dict[str, Path]:
    return {path.stem: path for path in sorted((ROOT / "bench").glob("[!_]*.py"))}


def chosen_scripts(names: list[str]) -> list[Path]:
    """The scripts to run; a name that is none of them ends the program."""
    known = scripts()
    if not known:
        raise SystemExit("bench: there is no script in bench/")
    if unknown := [name for name in names if name not in known]:
        raise SystemExit(f"bench: no script {', '.join(unknown)} in bench/; there are: {', '.join(known)}")
    return [known[name] for name in names or known]


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="run only these, and keep the sections of the others")
    parser.add_argument("--tiny", action="store_true", help="only see that they work: small sizes, nothing is written")
    options = parser.parse_args(arguments)
    chosen = chosen_scripts(options.names)
    compileall.compile_dir(ROOT / "src", quiet=2)  # as an installer does; workers write no bytecode

    head, sections = read_pages() if options.names else (describe_run(), {})
    other_machine = "" if machine() in head else f" {machine()}"
    failed = []
    for script in chosen:
        name = script.stem
        print(f"bench: {name}", flush=True)
        began = time.monotonic()
        try:
            body = rendered(output_of(script, ["--tiny"] if options.tiny else []))
        except BenchmarkFailed as fault:
            failed.append(name)
            body = f"Failed: {fault}.\n"
        when = f"{time.monotonic() - began:.0f} s on {time.strftime('%Y-%m-%d', time.gmtime())}"
        sections[name] = f"Took {when}.{other_machine}\n{body}"
        print(sections[name], flush=True)
        if not options.tiny:
            write_pages(head, sections)
    if failed:
        print(f"bench: failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
