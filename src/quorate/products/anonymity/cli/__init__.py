"""`quorate note`, `quorate ticket`, and `--anonymous`."""
