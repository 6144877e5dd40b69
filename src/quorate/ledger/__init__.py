"""The ledger: accounts, escrow, windows and slashing as one pure state machine.

machine      `state`, `transactions` (the table that leads to every rule), `rule`, `apply`, `status`, `expiry`
a job        `escrow`, `cohort_draw`, `ballots`, `settle`, `escrow_close`, `forced_rounds`, `slashing`, `jury`
storage      `blocks`, `journal`, `snapshot`, `archive`
validators   `validator_set`, `validator_changes`, `beacon`, `consensus_entries`
"""
