"""The messages with which buyers find providers, request offers and reserve capacity."""
