"""The node's side of notes and tickets: their request handlers, and the admission of their holders."""
