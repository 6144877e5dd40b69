"""`quorate doctor`: checks this machine and the installed files, and writes the support file for a bug report."""
