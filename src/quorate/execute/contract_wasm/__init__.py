"""WebAssembly contracts: their declaration, host functions and engine, and the translation from bytecode."""
