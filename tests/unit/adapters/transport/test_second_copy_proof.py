"""Only a fresh signature by another process counts as a second copy of a node."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from tests.support.transport.meshes import NETWORK_ID, identity

from quorate.adapters.transport import mesh_base
from quorate.adapters.transport.mesh_base import PROOF_VALID_S, SecondCopyDetector
from quorate.adapters.transport.mesh_settings import MeshSettings


def start_process(run: str, number: int = 0) -> tuple[SecondCopyDetector, list[bytes]]:
    """Return the detector of a process of node `number` that sees a foreign token, and the frames that it sends."""
    sent: list[bytes] = []
    detector = SecondCopyDetector(MeshSettings(NETWORK_ID, identity(number), "", Mock()), run, sent.append)
    detector.record_token("session", "other_1_0", True)
    return detector, sent


def test_a_response_proves_a_copy_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Mock(return_value=0.0)
    monkeypatch.setattr(mesh_base, "time", Mock(monotonic=clock))
    original, challenges = start_process("a")
    copy, responses = start_process("b")
    original.tick()
    copy.receive_frame(challenges[0])
    original.receive_frame(responses[0])
    assert original.is_detected
    clock.return_value = PROOF_VALID_S
    original.tick()
    original.receive_frame(responses[0])
    assert not original.is_detected, "a replayed response proves nothing"


def test_a_stale_token_an_echo_and_another_member_prove_nothing() -> None:
    restarted, sent = start_process("a")
    member, forged = start_process("b", 1)
    restarted.tick()
    member.tick()
    member.receive_frame(sent[0])
    for frame in (*sent, *forged, b"g" + forged[0][1:], b"", b"g"):
        restarted.receive_frame(frame)
    assert (restarted.is_detected, len(sent)) == (False, 1)


def test_a_node_that_sees_only_its_own_tokens_sends_nothing() -> None:
    detector, sent = start_process("a")
    detector.record_token("session", "other_1_0", False)
    for word in ("a_1_0", "a_2_1", "pause", "bye"):
        detector.record_token("session", word, True)
    detector.tick()
    assert sent == []
