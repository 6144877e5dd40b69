"""The logic of hosted services, without I/O: their keys, state, costs and history, and the consensus on that
history."""
