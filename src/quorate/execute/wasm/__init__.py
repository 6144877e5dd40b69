"""WebAssembly: limits, profiles, deterministic WASI, linking, compile cache and the engine. Only the engine, its
`memory_creator` and its `wasi_linker` import `wasmtime`.
"""
