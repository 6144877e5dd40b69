"""Issues, stores, presents and revokes credentials on this machine, and audits the nodes that hold them."""
