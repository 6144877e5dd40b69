"""Reads data of release 0.1.0: checks its receipts and migrates its home. Imported only when such data is found."""
