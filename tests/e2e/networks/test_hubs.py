"""A network with hubs, made at the command line."""

from __future__ import annotations

import os

import pytest
from tests.support.networks.network import until
from tests.support.networks.sites import answer, homes, invitation, unused_address
from tests.support.programs import guests

from quorate import connect
from quorate.errors import ContradictoryOptions
from quorate.home.config import load_config
from quorate.node.admission.invitation import Invitation
from quorate.node.deployment.join import JoinSettings, join
from quorate.receipt.parsed_receipt import ParsedReceipt


@pytest.mark.slow
def test_a_private_job_runs_between_providers_that_cannot_dial_each_other() -> None:
    with homes() as sites:
        founder = sites / "a"
        answer(founder, "network", "create", "--listen", unused_address(), "--hubs")
        line = invitation(founder)
        with pytest.raises(ContradictoryOptions, match="only hubs accept"):  # spends neither the line nor the name
            join(sites / "x", Invitation.parse(line), JoinSettings(name="b", listen=unused_address()))
        answer(sites / "b", "node", "join", line, "--name", "b", "--hub", "--listen", unused_address())
        for name in "cd":
            answer(sites / name, "node", "join", invitation(founder), "--name", name)
            assert load_config(sites / name / "node" / "config.json").listen == ""
        # The peers include c, which only a hub can reach.
        until(lambda: answer(sites / "d", "node", "status")["peers"] >= 4, 120, 0.5)
        with connect(founder) as client:
            until(lambda: client.network().standing_offers == 3, 120)
            data = os.urandom(200_000)  # so large that it travels as a blob
            job = client.submit(guests.private(guests.REVERSE, data))
            assert client.wait(job, 120).decrypt() == data[::-1]
            pytest.importorskip("numpy", reason="the rest needs the extra [shares]")
            from tests.support.shares.share_runs import inputs_for, plan_of, signed

            from quorate.products.shares.client.drafts import draft_of

            # The frames of the first job pass one way around the ring. The second has messages of several pieces.
            for size in (4, 200_000):
                plan = plan_of([signed(30, size)] * 2, ("less", (0, 1)))
                x, y = inputs_for(plan)
                result = client.run(draft_of(plan, [x, y]), attempts=1)
                assert (result.arrays()[0] == (x < y)).all()
                assert ParsedReceipt(client.receipt(result.job)).job.core.program.entry == "packed"
