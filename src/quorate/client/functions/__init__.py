"""`@quorate.job`: Python functions that run as jobs. Begin at `decorator`."""
