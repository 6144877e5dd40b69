"""WebAssembly: limits, profiles, deterministic WASI, linking, compile cache and the engine."""
