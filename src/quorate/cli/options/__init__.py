"""The options that several commands share, how their values are parsed, and their help texts."""
