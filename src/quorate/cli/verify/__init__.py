"""`quorate verify`: checks a bundle, a receipt, a proof or an enclave report. The entry point is in `command`."""
