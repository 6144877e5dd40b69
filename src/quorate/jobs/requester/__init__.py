"""The requester's side of a job: the state machine that takes it from submission to settlement on the user's node."""
