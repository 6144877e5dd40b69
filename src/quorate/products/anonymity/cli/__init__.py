"""The commands `quorate note` and `quorate ticket`, and the `--anonymous` option."""
