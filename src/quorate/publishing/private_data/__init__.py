"""Keeps private files out of a bundle, and asks for the author's consent to publish the others."""
