"""The encodings of values: deterministic CBOR, JSON, and the schema that describes both."""
