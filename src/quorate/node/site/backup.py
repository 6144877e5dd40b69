"""The import path of release 0.2.0 for `quorate.node.deployment.backup`."""

from quorate.node.deployment.backup import (
    Backup,
    kept_apart,
    lacks_of,
    rehearse_restore,
    restore_backup,
    stage_restore,
    write_backup,
)

__all__ = ["Backup", "kept_apart", "lacks_of", "rehearse_restore", "restore_backup", "stage_restore", "write_backup"]
