"""A voucher pays for the job of a receipt only if the channel's node has signed it for this very job."""

from types import SimpleNamespace

import pytest
from tests.support.ledger.ledger_channels import opened
from tests.support.ledger.ledger_world import World
from tests.support.values import TRUST

from quorate.model.payments.channel import Voucher
from quorate.model.serialization.codec import decode
from quorate.receipt.channel import check_voucher
from quorate.receipt.parsed_receipt import StepFailed

OTHER = bytes(32)


@pytest.mark.parametrize("fault", ["network", "channel", "agreement", "signer"])
def test_a_voucher_for_something_else_does_not_pay(fault):
    world = World(providers=1)
    offer, pipe = world.stand(world.providers[0]), opened(world)
    job = world.job(proof=TRUST)
    agreement = world.agreement(job, world.roster(), channel=pipe.id)

    def check(**changes):
        signed = pipe.voucher(5, **{"agreement": b"a" * 32, **changes})
        parsed = SimpleNamespace(
            receipt=SimpleNamespace(settlement=None, voucher=signed, deliveries=()),
            voucher=decode(signed.body, Voucher),
            network=world.network,
            agreement_id=b"a" * 32,
            agreement=agreement,
            job=job,
            offers={offer.provider: offer},
        )
        return check_voucher(parsed, world.state.channels[pipe.id].opened)

    assert "paid by a voucher" in check()
    with pytest.raises(StepFailed, match=r"another channel or job|not signed by the node"):
        check(**{fault: pipe.payee if fault == "signer" else OTHER})
