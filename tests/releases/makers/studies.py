"""Records the outlines of studies with the digests of their plans, and the receipt of a study that joins two tables."""

from __future__ import annotations

import subprocess
import sys

from tests.releases.makers.workplace import ask, attempt, keep_receipt, quorate, settled, write_files, write_json
from tests.releases.study_outlines import SPECIMEN, propose_all, record_study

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


def run_study() -> None:
    """Each study checks ranges, and a join sorts, so the plan has `check_range`, `rank` and `permute`."""
    quorate("owners", "key new hospital")
    quorate("owners", "shares propose linked.py --with hospital")
    join = ["shares", "join", "linked.proposal", "stays.csv", "--as", "hospital", "--yes"]
    with subprocess.Popen([sys.executable, "-m", "quorate", *join]) as hospital:
        try:
            ask("owners", "shares gather linked.proposal people.csv")
        finally:
            hospital.terminate()
    (job,) = settled("owners")
    keep_receipt("owners", f"receipt {job}", "study.json")


def make() -> None:
    write_json(SPECIMEN, {name: record_study(proposed) for name, proposed in propose_all().items()})
    write_files(FILES)
    try:
        quorate("owners", "localnet up --operators acme,north,uni --door 127.0.0.1:0")
        run_study()
    finally:
        attempt("owners", "node stop")
