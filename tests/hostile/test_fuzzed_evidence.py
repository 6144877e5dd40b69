"""Damaged evidence of every family gives a typed error, or says exactly what the sound evidence says."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace
from tests.hostile.mutations import damaged
from tests.support.long_mode import FRESH, sample
from tests.support.verification.made_evidence import ARK, ASK, PLATFORM_KEY, Gpu, Intel, Realm, Signer, Snp, item

from quorate.attestation import der
from quorate.attestation.cca import anchor_of
from quorate.attestation.policy import EvidencePolicy
from quorate.client.checks.enclave_reports import EvidenceQuestion
from quorate.errors import EvidenceRefused, InvalidField

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("error")]
MADE = {
    "snp": Snp(collateral=ARK.revoke()),
    "tdx": Intel(version=5),
    "sgx": Intel(False, 3),
    "gpu": Gpu(),
    "cca": Realm(),
}
ROUNDS = sample(60, large=300)


def damaged_and_signed(issued: bytes, issuer: Signer, chance: random.Random) -> bytes:
    body, algorithm, _ = der.read(issued).items()
    signed = bytearray(body.whole)
    signed[chance.randrange(len(signed))] = chance.choice((0, 1, 2, 4, 0x30, 0x39, 0x80, 0xFF, chance.randrange(256)))
    return item(der.SEQUENCE, signed, algorithm.whole, item(der.BITS, b"\0", issuer.sign(bytes(signed))))


@pytest.mark.parametrize("name", MADE)
def test_damaged_evidence_is_refused_with_a_typed_error(name: str) -> None:
    made: Any = MADE[name]
    sound, chance = made.evidence(), random.Random(FRESH)
    said = made.verify(EvidencePolicy(), sound)
    changes: dict[str, Callable[[], Any]] = {
        "report": lambda: damaged(sound.report, chance),
        "collateral": lambda: damaged(sound.collateral, chance) or b"\0",
        "certificates": lambda: [damaged(one, chance) if chance.random() < 0.4 else one for one in sound.certificates],
    }
    for _ in range(ROUNDS):
        part = chance.choice([part for part in changes if getattr(sound, part)])
        with contextlib.suppress(EvidenceRefused):
            assert made.verify(EvidencePolicy(), replace(sound, **{part: changes[part]()})) == said


def test_damage_that_an_authority_has_signed_is_refused_with_a_typed_error() -> None:
    """Anybody has the key of the simulated root. So the readers behind the signatures get hostile bytes too."""
    made, chance = Snp(), random.Random(FRESH)
    sound = made.evidence()
    for _ in range(ROUNDS):
        leaf = damaged_and_signed(sound.certificates[-1], ASK, chance)
        with contextlib.suppress(EvidenceRefused):
            made.verify(EvidencePolicy(), replace(sound, certificates=(*sound.certificates[:-1], leaf)))


def test_damaged_files_and_anchors_are_refused_with_a_typed_error(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    chance, reports = random.Random(FRESH), [made.evidence().report for made in MADE.values()]
    pem = b"-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"
    for _ in range(ROUNDS):
        report = damaged(chance.choice((*reports, reports[3].hex().encode())), chance)
        question = EvidenceQuestion(
            [damaged(pem, chance)] * chance.randrange(2), damaged(pem, chance) * chance.randrange(2)
        )
        assert question.check(report).outcome == "invalid"
        with contextlib.suppress(InvalidField):
            anchor_of(damaged(chance.choice((PLATFORM_KEY.public, b'{"x": "AAAA", "y": [1]}')), chance))
