"""Two live processes with one node's keys notice each other, with and without hubs."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.transport.meshes import HUBS, HubMesh, ZenohMesh, node, started, until

from quorate.adapters.transport import mesh_base
from quorate.adapters.transport.zenoh import ZenohTransport

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("kind", [ZenohMesh, HubMesh])
async def test_both_copies_notice_each_other_until_one_stops(
    kind: type[ZenohMesh], tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    mesh = kind(tmp_path)
    # The copy listens elsewhere, and both know only the founder, as after cloning a machine.
    founder_only = {"connect": (mesh.endpoints[HUBS[0]],)}
    founder = mesh.make(HUBS[0], **founder_only)
    original = mesh.make(0, **founder_only)
    copy = mesh.make(0, listen=mesh.endpoints[1], **founder_only)
    opened += [founder, original, copy]
    await started(founder)
    await started(original)
    await until(lambda: node(0) in founder.peers())
    assert not original.has_second_copy()
    await started(copy)
    await until(lambda: original.has_second_copy() and copy.has_second_copy())
    assert not founder.has_second_copy()
    await copy.close()
    monkeypatch.setattr(mesh_base, "PROOF_VALID_S", 1.0)
    await until(lambda: not original.has_second_copy())
