"""`quorate doctor`: what works on this machine, the check of the installed files, and the file for a bug report."""
