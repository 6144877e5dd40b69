"""`quorate verify`: checks a bundle, a receipt, a proof or an enclave's report. Begin at `command`."""
