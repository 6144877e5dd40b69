"""The import paths of release 0.1.0 for tests of contracts. The code is in `language/` and `execute/contracts/`."""
