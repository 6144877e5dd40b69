"""Texts that people write and sign: strict TOML and JSON, conditions in CEL, and DSSE envelopes."""
