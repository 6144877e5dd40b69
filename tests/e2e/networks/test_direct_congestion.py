"""Without hubs, peers that fall asleep with full buffers do not delay a sender's messages to others."""

from __future__ import annotations

import contextlib
import sys

import pytest
from tests.support.machines.hosts import bridged, lacking
from tests.support.transport.transport_member import REQUESTER
from tests.support.transport.transport_mesh import Mesh

pytestmark = [pytest.mark.slow, pytest.mark.alone, pytest.mark.skipif(bool(lacking()), reason=lacking())]

SLEEPERS = range(5, 15)
"""They outnumber the threads with which Zenoh sends."""
DELAY_S_MAX = 3


def test_ten_sleeping_receivers_delay_nobody_and_return() -> None:
    with contextlib.ExitStack() as ends, bridged() as lan:
        mesh = Mesh(lan, SLEEPERS.stop, ends)
        mesh.form(sys.executable, saves_threads=False, has_hubs=False)
        with mesh.hosts["even"].cut_off(), mesh.hosts["odd"].cut_off():
            pushes = [(REQUESTER, "push", sleeper, 8) for sleeper in SLEEPERS]
            assert mesh.call([*pushes, (REQUESTER, "watch", 3, 25)])[-1] <= DELAY_S_MAX
        mesh.await_echoes(((REQUESTER, sleeper) for sleeper in SLEEPERS), 60)
