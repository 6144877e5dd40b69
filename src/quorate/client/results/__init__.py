"""Opens, checks, compares and saves the result of a job. Begin at `result`."""
