"""Issues, keeps, presents and revokes credentials on this machine, and audits the nodes that have them."""
