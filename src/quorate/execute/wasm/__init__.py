"""Runs WebAssembly: the engine, its limits and profiles, deterministic WASI, linking, and the compile cache."""
