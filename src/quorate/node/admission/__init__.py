"""Admission: how a machine joins a network and renews its certificate. `node/roles/authority/` is the server side."""
