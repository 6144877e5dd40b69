"""Keys that outlive a device (docs/keys.md)."""
