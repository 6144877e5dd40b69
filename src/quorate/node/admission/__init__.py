"""Admission: how a machine gets into a network and stays in it. The other side is `node/roles/authority/`."""
