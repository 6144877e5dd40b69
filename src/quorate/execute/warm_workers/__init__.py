"""A warm worker is a jailed worker that loads one model or one function, and stays warm for one requester. Begin at
`engine`."""
