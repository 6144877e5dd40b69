"""The node's side of contracts: the requester's `handler`, and the retention of programs and states."""
