"""The default transfer timeout includes a day for busy providers, and changes nothing else about a job."""

from __future__ import annotations

import dataclasses

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.programs import guests
from tests.support.values import quorum, rerun

from quorate import Job
from quorate.errors import InvalidField
from quorate.market.bonds import count_paid_days
from quorate.market.slot_waits import extend_transfer_ms
from quorate.model.demands import Timeouts
from quorate.model.units import DAY_MS

FINGERPRINT_IN_0_6_0 = "71392510f9788ed62c5c272d88be116199bcf5ac751af28fcd1f91533a78d530"


def reverse():
    return Job.builder().wasm(guests.REVERSE).public_input(b"abc")


def test_a_key_from_before_the_wait_still_names_its_job():
    draft = reverse().build()
    assert draft.timeouts.transfer_ms == DAY_MS - 1
    assert draft.fingerprint.hex() == FINGERPRINT_IN_0_6_0


def test_the_job_stays_valid_for_three_waits_unless_the_user_has_set_its_expiry():
    assert reverse().build().expires_in_ms > 3 * DAY_MS
    named = reverse().expires_in(60_000).build()
    assert (named.timeouts.transfer_ms, named.expires_in_ms) == (DAY_MS - 1, 60_000)
    assert named.without_slot_wait().expires_in_ms == 60_000
    changed = dataclasses.replace(reverse().build(), expires_in_ms=60_000)
    assert changed.without_slot_wait(7_000_000).expires_in_ms == 60_000


def test_a_timeout_that_the_user_has_set_stays():
    built = reverse().timeouts(transfer_ms=7_000).build()
    draft = reverse().build()
    changed = dataclasses.replace(draft, timeouts=built.timeouts)
    assert built.without_slot_wait().timeouts.transfer_ms == changed.without_slot_wait().timeouts.transfer_ms == 7_000


@pytest.mark.parametrize(("more_ms", "transfer_ms"), [(1_000, DAY_MS - 1), (DAY_MS, DAY_MS + 300_000)])
def test_time_for_packages_is_part_of_the_day_unless_it_is_longer(more_ms, transfer_ms):
    draft = reverse().build().with_longer_transfer(more_ms)
    assert (draft.timeouts.transfer_ms, draft.without_slot_wait().timeouts.transfer_ms) == (
        transfer_ms,
        300_000 + more_ms,
    )


@pytest.mark.parametrize("proof", [quorum(4), rerun(10)])
def test_the_wait_never_raises_the_fee_for_a_named_bond(proof):
    genesis = Town(providers=1).genesis
    waits = []
    for run_ms in range(60_000, DAY_MS, 60_000):
        least = Timeouts(match_ms=30_000, transfer_ms=300_000, run_ms=run_ms, verify_ms=60_000, prove_ms=0)
        waits.append(extend_transfer_ms(least, proof, genesis, has_bond=True))
        longer = msgspec.structs.replace(least, transfer_ms=waits[-1])
        assert count_paid_days(longer, proof) == count_paid_days(least, proof)
    assert (waits[0], min(waits), max(waits)) == (900_000, 300_000, 900_000)


def test_a_wait_of_zero_is_refused_because_busy_members_would_be_replaced():
    with pytest.raises(InvalidField, match="cannot be zero"):
        reverse().timeouts(wait_ms=0)
