"""Translates WebAssembly modules of i32 functions to bytecode, so that their runs can be proved. The entry is
`contract.translate`; docs/spec/wasm-to-bytecode.md has the mapping."""
