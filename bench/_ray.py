"""Ray on this machine, confined to loopback."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from unittest.mock import patch

SETTINGS = {
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # also on Linux; without it Ray replaces 127.0.0.1 by an outer address
    "RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO": "0",
}


@contextlib.contextmanager
def local_ray() -> Iterator[ModuleType]:
    """The module `ray`, connected to a new cluster with one worker for each core."""
    with (
        tempfile.TemporaryDirectory(prefix="ray", ignore_cleanup_errors=True) as folder,  # its socket paths are long
        patch.dict(os.environ, SETTINGS, HOME=folder),
    ):
        # Without this file Ray asks the metadata servers of three clouds where it runs, even with statistics off.
        Path(folder, "ray_bootstrap_config.yaml").write_text("{}")
        import ray  # it reads the settings on import

        ray.init(
            "local",
            num_cpus=len(os.sched_getaffinity(0)),
            num_gpus=0,
            include_dashboard=False,
            dashboard_host="127.0.0.1",
            object_store_memory=100 << 20,
            log_to_driver=False,
            logging_level="ERROR",
            _node_ip_address="127.0.0.1",
            _temp_dir=folder,
        )
        try:
            yield ray
        finally:
            ray.shutdown()
