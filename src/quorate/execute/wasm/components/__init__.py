"""Runs WASI 0.2 commands on the component runtime of wasmtime, with the files, clocks and meter of `wasi`.

`structure` reads a component without compiling it, and `interfaces` lists the allowed imports. `command` compiles and
runs it. `linker` dispatches each call to its handler in `process`, `streams`, `filesystem` or `network`, and `values`
converts the operands. Handlers work on a `session`.
"""
