"""Writes tests/vectors/evidence.json: evidence of AMD's layout, and what every verifier must find in it."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from random import Random
from typing import NamedTuple

from msgspec.structs import replace
from tests.hostile.test_fuzzed_evidence import damaged, damaged_and_signed
from tests.support.repository import ROOT
from tests.support.verification import genuine_evidence as files
from tests.support.verification.made_evidence import ARK, ASK, DATA, MEASUREMENT, NOW_MS, Signer, Snp
from tests.unit.attestation.test_genuine import with_a_changed_bit
from tests.unit.attestation.test_vendors import GOOD, REFUSED

from quorate.attestation import families, snp
from quorate.attestation.certificate_chains import fingerprint
from quorate.attestation.policy import EvidencePolicy
from quorate.attestation.simulated_chip import SimulatedChip
from quorate.errors import EvidenceRefused
from quorate.model.attestation import Attestation
from quorate.model.serialization.codec import encode

PATH = ROOT / "tests" / "vectors" / "evidence.json"


class EvidenceCase(NamedTuple):
    """With a `root`, the test's own root has this name. Without, the pinned roots hold."""

    name: str
    evidence: Attestation
    root: str = ""
    allow: tuple[str, ...] = ()
    at: int = NOW_MS

    def row(self) -> str:
        roots = {fingerprint(ARK.public): self.root} if self.root else None
        asked = self.evidence, EvidencePolicy(allow=frozenset(self.allow)), self.at
        try:
            said = snp.verify(*asked, roots) if roots else families.verify(*asked)
            found = f"{said.root} {said.report_data.hex()}{said.measurement.hex()}"
        except EvidenceRefused as refusal:
            found = type(refusal).__name__
        data = base64.b64encode(encode(self.evidence)).decode()
        return json.dumps(
            {"name": self.name, "found": found, "roots": roots, "allow": self.allow, "at": self.at, "evidence": data}
        )


def text(cases: Iterable[EvidenceCase]) -> str:
    return "[\n" + ",\n".join(case.row() for case in cases) + "\n]\n"


def published() -> Iterator[EvidenceCase]:
    for name, made in {**GOOD, **{name: made for name, (made, _) in REFUSED.items()}}.items():
        if isinstance(made, Snp):
            yield EvidenceCase(name, made.evidence(), made.root)
    evidence, allow = SimulatedChip(b"seed", NOW_MS).attest(MEASUREMENT, DATA), ("sim-enclave",)
    yield EvidenceCase("simulated, not allowed", evidence)
    for name, changes in {
        "simulated": {},
        "simulated without its magic": {"report": evidence.report[8:]},
        "simulated as amd": {"report": evidence.report[8:], "family": "amd-snp"},
        "simulated and changed": {"report": evidence.report.replace(DATA, bytes(64))},
        "simulated with bytes after the signature": {"report": evidence.report[:-1] + b"\1"},
        "simulated without a signature": {"report": evidence.report[:-512] + bytes(512)},
    }.items():
        yield EvidenceCase(name, replace(evidence, **changes), allow=allow)


def at_random(chance: Random, count: int) -> Iterator[EvidenceCase]:
    """Genuine evidence, and `count` of each kind of damage."""
    for sample in (files.MILAN, files.MILAN_DEBUG, files.MILAN_VLEK):
        case = EvidenceCase(sample.report, sample.evidence(), at=files.day_ms(files.THEN))
        yield from (case, case._replace(allow=("debug",)), case._replace(at=NOW_MS))
        yield from (case._replace(evidence=with_a_changed_bit(case.evidence, chance)) for _ in range(count // 3))
    sound = Snp(collateral=ARK.revoke(Signer("other"))).evidence()
    root, signer, leaf = sound.certificates
    for turn in range(count):
        for changes in (
            {"certificates": (root, signer, damaged_and_signed(leaf, ASK, chance))},
            {"certificates": (root, damaged_and_signed(signer, ARK, chance), leaf)},
            {"certificates": (root, signer, damaged(leaf, chance)[:4096])},
            {"collateral": damaged_and_signed(sound.collateral, ARK, chance)},
        ):
            yield EvidenceCase(f"damaged {turn}", replace(sound, **changes), "AMD ARK-Milan")


def write_fresh(folder: Path, chance: Random, count: int) -> str:
    (folder / PATH.name).write_text(text(at_random(chance, count)))
    return str(folder)


if __name__ == "__main__":
    PATH.write_text(text(published()))
