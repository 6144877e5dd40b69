"""The rules of a check in an order that is drawn after the first claim, and their odds (docs/adr/check.md)."""
