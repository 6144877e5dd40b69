"""Write anew everything that is generated from the values, and say which files changed: `make vectors`.

Run it after a field of a value was added, dropped or bounded anew, and read the difference like any other change.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
WRITERS = (
    ("bytes of every value", ("-m", "tests.unit.model.test_vectors", "--rewrite")),
    ("the description of values", ("-m", "tests.unit.model.test_schema", "--rewrite")),
    ("the starter that bundles name", ("scripts/known_starter.py",)),
    ("the types of the SDKs", ("scripts/sdk_types.py",)),
    ("draws of cohorts", ("-m", "tests.unit.cohort.test_selection", "--rewrite")),
    ("programs of the contract machine", ("-m", "tests.support.bytecode_vectors")),
    ("good and bad receipts", ("-m", "tests.support.verification.published_receipts")),
    ("receipts of services", ("-m", "tests.support.verification.published_answers")),
    ("evidence of enclaves", ("-m", "tests.support.verification.evidence_vectors")),
    ("plans and their costs", ("-m", "tests.support.shares.plan_vectors")),
    ("the sealed job", ("-m", "tests.support.formats.sealed_job")),
    ("the snapshot of a ledger", ("-m", "tests.support.ledger.snapshot_vector")),
    ("transcripts", ("-m", "pytest", "tests/transcripts", "--rewrite", "-q", "-p", "no:cacheprovider")),
    ("the facts in verify.html", ("scripts/verify_page.py", "--facts")),
    ("the status page", ("docs/generate_status.py",)),
    ("the reference pages", ("docs/generate_reference.py",)),
    ("the table of adversaries", ("-m", "tests.world.attacks.adversaries")),
    ("the table of thieves", ("-m", "tests.world.attacks.thieves")),
)


def main() -> int:
    """Runs all writers, also after one that fails; the exit code is 1 when one did."""
    failed = []
    for name, arguments in WRITERS:
        done = subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True, check=False)
        if done.returncode:
            failed.append(name)
            print(f"vectors: {name}: {(done.stderr or done.stdout).strip()[-2000:]}", file=sys.stderr)
    print(f"vectors: wrote {len(WRITERS) - len(failed)} of {len(WRITERS)} sets; read the difference with git diff")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
