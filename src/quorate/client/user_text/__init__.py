"""Reads what users type or write, and guards what reaches their terminal."""
