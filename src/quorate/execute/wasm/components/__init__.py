"""WASI 0.2 commands, on the component runtime of wasmtime and on the files, clocks and meter of `wasi`.

`structure` reads a component without compiling it, and `interfaces` says which imports it may have. `command` compiles
and runs it. `linker` leads each call to its handler in `process`, `streams`, `filesystem` or `network`, and `values`
converts the operands. Handlers work on a `session`.
"""
