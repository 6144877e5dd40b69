"""Makes Snakemake repeat a step whose image has changed. By itself, it does that only if it runs Apptainer."""

from __future__ import annotations

import os
from functools import cache
from typing import Any

from snakemake.logging import logger
from snakemake.persistence import PersistenceBase

import quorate
from snakemake_executor_plugin_quorate.records import Records
from snakemake_executor_plugin_quorate.settings import ExecutorSettings
from snakemake_executor_plugin_quorate.steps import choose_shell, name_image


class ImageRecords:
    """The program of the job that has made each output. A program's digest identifies the content of its image.

    A record also has the time at which Snakemake saw the job end. If a local run or `--touch` has renewed the output
    since then, Snakemake has another time, and the record does not count.
    """

    def __init__(self, dag: Any) -> None:
        self._workflow = dag.workflow
        self._settings: ExecutorSettings = dag.workflow.executor_settings
        self._records = Records("images")
        self._programs: dict[str, set[str]] = {}

    def put(self, job: Any, program: str) -> None:
        """Record the program of a job that Snakemake has just seen end."""
        self._workflow.persistence._clear_cache()  # it still has the metadata from before the job
        for path in job.output:
            self._records.put(os.path.relpath(path), {"program": program, "end_s": self._read_end_s(path)})

    def has_other_image(self, job: Any, path: Any) -> bool:
        """Return whether the output is known to come from another image than the job would get now."""
        record = self._records.get(os.path.relpath(path))
        if not record or record["end_s"] != self._read_end_s(path):
            return False
        image = name_image(job, self._settings)
        if not image or job.is_local or job.name in self._settings.local:
            return False
        if image not in self._programs:
            self._programs[image] = self._list_programs(image, choose_shell(job))
        return bool(self._programs[image]) and record["program"] not in self._programs[image]

    def _read_end_s(self, path: Any) -> float | None:
        metadata = self._workflow.persistence.metadata(path)
        return metadata.endtime if metadata else None

    def _list_programs(self, image: str, shell: str) -> set[str]:
        """Return the programs that run the image. If it cannot be read, return none, because a finished workflow must
        not depend on a registry or an archive."""
        shares = self._settings.share_private_image
        try:
            builder = quorate.Job.container(image, entrypoint=shell, share_private_image=shares, note=logger.debug)
            draft = builder.build()
        except quorate.QuorateError as error:
            logger.warning(f"quorate: the outputs of {image} stay, although it may have changed: {error.message}")
            return set()
        return {variant.program.digest.hex() for variant in draft.variants}


@cache
def load_image_records(dag: Any) -> ImageRecords:
    return ImageRecords(dag)


@cache
def watch_images() -> None:
    """Add the image to Snakemake's trigger `software-env`, in workflows that have this plugin's settings.

    Snakemake has no interface for that. It creates the executor only after it has decided which jobs to run, and has
    by then evaluated the outputs of checkpoints that a new image would replace.
    """
    has_other_software = PersistenceBase._software_stack_changed

    def has_changed(persistence: Any, job: Any, file: Any = None) -> bool:
        if has_other_software(persistence, job, file):
            return True
        if not isinstance(job.dag.workflow.executor_settings, ExecutorSettings):
            return False
        return load_image_records(job.dag).has_other_image(job, file)

    PersistenceBase._software_stack_changed = has_changed
