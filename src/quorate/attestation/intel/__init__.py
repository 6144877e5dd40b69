"""Intel TDX and SGX: `quotes` parses a quote, `collateral` assesses its firmware, and `verifier` combines both."""
