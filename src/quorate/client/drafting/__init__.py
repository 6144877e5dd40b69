"""Makes a draft from what a user has: programs, scripts, files and options. Nothing is sent. Begin at `run`."""
