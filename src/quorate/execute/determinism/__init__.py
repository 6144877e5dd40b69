"""Makes native code write the same bytes on every machine."""
