"""Chooses and fetches the pure Python packages that are sent inside a job, as WebAssembly needs them."""
