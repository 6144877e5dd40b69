"""Keys that outlive a device (docs/guides/access/recovery.md)."""
