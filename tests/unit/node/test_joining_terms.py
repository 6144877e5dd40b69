"""What a validator learns from the desk's terms, before it shows its invitation."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.errors import InvalidField
from quorate.model.networks.admission import DeskTerms
from quorate.model.protocols import NEWEST
from quorate.model.serialization.codec import encode
from quorate.model.units import Millis
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.newcomer import join_through
from quorate.node.deployment.join import JoinSettings, _create_newcomer

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("size", "kind"), [(1952, "ml_dsa_65"), (7, "an unknown kind")])
async def test_a_key_of_another_kind_is_refused_before_the_request(tmp_path: Path, size: int, kind: str) -> None:
    terms = DeskTerms(version=NEWEST, network=bytes(32), now_ms=0, puzzle_bits=0, hubs=True, vote_key_bytes=size)

    async def desk(question: bytes) -> bytes:
        assert not question, "the invitation was shown"
        return encode(terms)

    invitation = Invitation(address="founder.example:7700", fingerprint=bytes(32), secret=bytes(16))
    validator = _create_newcomer(tmp_path, JoinSettings(role="validator", listen="10.0.0.2:7700"))
    with pytest.raises(InvalidField, match=f"{kind} in this network"):
        await join_through(desk, invitation, validator, lambda: Millis(0))
