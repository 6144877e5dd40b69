"""Chooses and fetches the pure Python packages that are sent inside a WebAssembly job."""
