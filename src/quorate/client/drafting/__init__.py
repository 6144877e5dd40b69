"""Builds a job draft from a user's programs, scripts, files and options. Start reading at `request_to_job`."""
