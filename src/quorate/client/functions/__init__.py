"""`@quorate.job`: Python functions that run as jobs. Start reading at `decorator`."""
