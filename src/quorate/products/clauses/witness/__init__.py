"""The witness: an outsider's process that follows the log of an office, objects to steps, and approves payments."""
