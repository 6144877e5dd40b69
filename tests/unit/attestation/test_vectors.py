"""The evidence that the SDKs are held to is not stale."""

from __future__ import annotations

import pytest
from tests.support.verification import evidence_vectors


@pytest.mark.slow
def test_the_published_evidence_is_what_the_verifier_finds() -> None:
    assert evidence_vectors.PATH.read_text() == evidence_vectors.text(evidence_vectors.published()), "run make vectors"
