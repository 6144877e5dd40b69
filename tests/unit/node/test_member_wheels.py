"""A member prepares an environment on the allowance of the job's node."""

from __future__ import annotations

from unittest.mock import MagicMock, patch

from quorate.node.organisation_caps import PREPARING
from quorate.node.roles.provider import wheels


async def test_preparing_is_charged_to_the_node_of_the_job() -> None:
    node, native = MagicMock(), MagicMock()
    node.part().allowance = lambda cap, account: (cap, account)
    with patch.object(wheels, "lock_of"):
        await wheels.MemberWheels(node, native).fetch(b"lease", b"buyer", [MagicMock()], lambda: True)
    assert (PREPARING, b"buyer") in native.prepare.call_args.args
