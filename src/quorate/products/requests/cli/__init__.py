"""The commands with which analysts send scripts to data owners, and owners run them and release approved results."""
