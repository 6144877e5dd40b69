"""Decrypts, checks, compares and saves the result of a job. Start reading at `result`."""
