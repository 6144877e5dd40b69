"""What a node knows about the other nodes, and how it sends requests to them."""
