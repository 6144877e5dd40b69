"""The commands for witnesses, and for the covers that they pay from."""
