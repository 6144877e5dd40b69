"""Recovers a user's keys after a device is lost (docs/guides/access/recovery.md)."""
