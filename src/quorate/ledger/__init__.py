"""The ledger: accounts, escrow, time windows and slashing as one pure state machine.

core         `state`, `transactions` (maps each transaction to its rule), `rule`, `apply`, `status_codes`, `expiry`
jobs         `escrows/`, `ballots`, `payouts`, `penalties/`
storage      `blocks`, `storage/`
members      `membership/`, `validator_set`, `beacon`, `consensus_entries`
features     `contracts`, `channels`, `hosting/`, `anonymity/`
"""
