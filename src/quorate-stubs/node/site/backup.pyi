# Written by docs/generate_reference.py.
# fmt: off
from quorate.node.deployment.backup import Backup, kept_apart, lacks_of, rehearse_restore, restore_backup, stage_restore, write_backup
__all__ = ['Backup', 'kept_apart', 'lacks_of', 'rehearse_restore', 'restore_backup', 'stage_restore', 'write_backup']
