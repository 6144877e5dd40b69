"""Translates WebAssembly modules to bytecode, so that their runs can be proved. The entry point is
`contract.ModuleTranslation`; docs/spec/wasm-to-bytecode.md has the mapping."""
