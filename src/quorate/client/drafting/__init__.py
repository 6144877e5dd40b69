"""Makes a draft from what a user has: programs, scripts, files and options. Begin at `request_to_job`."""
