"""Sends a draft to the network, and follows it until it has a result. Begin at `submitter`."""
