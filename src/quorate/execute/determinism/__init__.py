"""What makes native code write the same bytes on every machine."""
