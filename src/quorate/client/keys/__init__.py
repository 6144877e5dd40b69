"""The user's keys on this machine, and their use to seal a job and to open its result."""
