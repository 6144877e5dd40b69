"""Decodes audio and photos on the client before they are sealed, because decoder output differs between machines."""
