"""What a named bond costs. Its part above the bond of the network is the *surety* (docs/adr/evidence.md)."""

from __future__ import annotations

from quorate.model.agreement import Agreement
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.units import DAY_MS, ROUNDS_MAX
from quorate.verify.methods import method_of

DAILY_FEE_SHARE = 1_000


def surety_micro(core: JobCore, genesis: Genesis) -> int:
    return max(0, core.demands.bond_micro - genesis.bond_micro)


def paid_days(core: JobCore) -> int:
    """The day of disputes, and the whole days that the clocks of the job allow."""
    clocks, runs = core.timeouts, method_of(core.proof).runs_in_a_row(ROUNDS_MAX)
    return 1 + (clocks.match_ms + runs * (clocks.until_commit_ms + clocks.verify_ms)) // DAY_MS


def fee_micro(core: JobCore, genesis: Genesis) -> int:
    """What each drawn member gets for its surety, however the job ends."""
    surety = surety_micro(core, genesis)
    return surety and -(-surety * paid_days(core) // DAILY_FEE_SHARE)


def fees_micro(core: JobCore, genesis: Genesis, terms: Agreement) -> int:
    fee = fee_micro(core, genesis)
    return fee and fee * (terms.rounds * method_of(terms.proof).places + terms.reserves)
