"""Keys that outlive a device (docs/recovery.md)."""
