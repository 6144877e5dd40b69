"""The node's side of notes and tickets: their handlers, and the access of their holders."""
