"""Intel TDX and SGX: `quotes` reads a quote, `collateral` judges its firmware, and `verifier` does both."""
