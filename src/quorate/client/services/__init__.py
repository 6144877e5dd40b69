"""Puts up services, and talks to them."""
