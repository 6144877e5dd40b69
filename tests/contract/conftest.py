"""Fixtures that the files on transports share."""

from tests.support.transport.mesh_fixtures import opened, processes

__all__ = ["opened", "processes"]
