"""The ledger: accounts, escrow, time windows and slashing as one pure state machine.

core         `state`, `transactions` (maps each transaction to its rule), `rule`, `apply`, `status_codes`, `expiry`
jobs         `escrow`, `cohort_draw`, `ballots`, `payouts`, `escrow_close`, `forced_rounds`, `slashing`, `jury`
storage      `blocks`, `event_log`, `snapshot`, `archive`
validators   `validator_set`, `validator_changes`, `beacon`, `consensus_entries`
"""
