"""Records the outlines of studies with their plans' digests, the receipts of two studies, and an owner's budget."""

from __future__ import annotations

import subprocess
import sys

from tests.releases.makers.workplace import (
    WORK,
    ask,
    attempt,
    keep_receipt,
    quorate,
    settled,
    write_archive,
    write_files,
    write_json,
)
from tests.releases.study_outlines import BUDGET_SPECIMEN, SPECIMEN, propose_all, record_study

from quorate.client.keys.keyring import pseudonym_folder

STUDY = """import quorate.shares as qs

PEOPLE = qs.expect(8, {"person": str, "age": (0, 120)})
STAYS = qs.expect(8, {"person": str, "nights": (0, 30)})


@qs.program(style="pandas")
def study(register=PEOPLE, hospital=STAYS):
    both = register.merge(hospital, on="person")
    return both[both["age"] >= 65]["nights"].sum()
"""
FILES = {
    "linked.py": STUDY,
    "people.csv": "person,age\n" + "".join(f"p{number},{64 + number}\n" for number in range(8)),
    "stays.csv": "person,nights\n" + "".join(f"p{number},{number}\n" for number in range(2, 10)),
}


def run_study(name: str, proposing: str = "", joining: str = "") -> None:
    """Each study checks ranges, and a join sorts, so the plan has `check_range`, `rank` and `permute`."""
    before = settled("owners")
    quorate("owners", f"shares propose linked.py --with hospital --out {name}.proposal {proposing}")
    join = f"shares join {name}.proposal stays.csv --as hospital --yes {joining}".split()
    with subprocess.Popen([sys.executable, "-m", "quorate", *join]) as hospital:
        try:
            ask("owners", f"shares gather {name}.proposal people.csv")
        finally:
            hospital.terminate()
    (job,) = set(settled("owners")) - set(before)
    keep_receipt("owners", f"receipt {job}", f"{name}.json")


def make() -> None:
    write_json(SPECIMEN, {name: record_study(proposed) for name, proposed in propose_all().items()})
    write_files(FILES)
    try:
        quorate("owners", "localnet up --operators acme,north,uni --door 127.0.0.1:0")
        quorate("owners", "key new hospital")
        run_study("study")
        run_study("noisy_study", "--epsilon 2", "--protect stays --table-budget 3")
        write_archive(BUDGET_SPECIMEN, WORK / "owners" / pseudonym_folder("hospital"), "proposals")
    finally:
        attempt("owners", "node stop")
