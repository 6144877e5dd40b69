"""The rules that take stake from providers, and the juries that decide disputes."""
