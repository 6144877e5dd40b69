"""The sentences that receipts, verdicts and logs carry."""
