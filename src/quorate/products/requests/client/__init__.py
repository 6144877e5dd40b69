"""Publishes descriptions of private data, and creates, runs and answers requests locally."""
