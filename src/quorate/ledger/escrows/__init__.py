"""The rules of a job's escrow, from its opening and the draw to its settlement."""
