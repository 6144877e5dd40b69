"""The witness: an independent process that follows an agent's audit log, objects to steps, and approves payments."""
