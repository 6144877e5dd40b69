"""Computes the fee for a job that demands a higher bond than the network's default (docs/adr/evidence.md).

The part of the bond above that default is the *surety*.
"""

from __future__ import annotations

from quorate.model.agreement import Agreement
from quorate.model.demands import Proof, Timeouts
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.units import DAY_MS, ROUNDS_MAX
from quorate.verify.methods import method_of

DAILY_FEE_SHARE = 1_000  # the daily fee is the surety divided by this
BOND_PER_PAY = 40
"""A member whose result is refuted loses this multiple of its pay. Cheating gains at most the pay, and a spot check
detects one false result in 20. So cheating does not pay even if only half of the detected cases lead to a
refutation."""


def surety_micro(core: JobCore, genesis: Genesis) -> int:
    return max(0, core.demands.bond_micro - genesis.bond_micro)


def paid_days(core: JobCore) -> int:
    return count_paid_days(core.timeouts, core.proof)


def count_paid_days(timeouts: Timeouts, proof: Proof) -> int:
    """Return for how many days a surety is paid: one day for disputes, plus the whole days that the timeouts allow."""
    runs = method_of(proof).runs_in_a_row(ROUNDS_MAX)
    return 1 + (timeouts.match_ms + runs * (timeouts.until_commit_ms + timeouts.verify_ms)) // DAY_MS


def fee_micro(core: JobCore, genesis: Genesis) -> int:
    """Return the fee in micro-credits that each drawn member gets for its surety, however the job ends."""
    surety = surety_micro(core, genesis)
    return surety and -(-surety * paid_days(core) // DAILY_FEE_SHARE)


def fees_micro(core: JobCore, genesis: Genesis, terms: Agreement) -> int:
    fee = fee_micro(core, genesis)
    return fee and fee * (terms.rounds * method_of(terms.proof).places + terms.reserves)
