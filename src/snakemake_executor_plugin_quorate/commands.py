"""Builds the command of a `shell:`, `script:` or `wrapper:` rule with Snakemake's own code."""

from __future__ import annotations

import importlib
import inspect
import io
import zipfile
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from snakemake import script, utils, wrapper
from snakemake.common.tbdstring import TBDString
from snakemake.deployment.singularity import get_snakemake_searchpath_mountpoints
from snakemake.iocontainers import ResourceList
from snakemake.shell import shell

from snakemake_executor_plugin_quorate.refusals import refuse

STEP_DIRECTORY = ".quorate-step"
"""The directory of a job that holds the files which this plugin adds."""
SCRIPT_CLASSES = {
    "python": script.PythonScript,
    "r": script.RScript,
    "rmarkdown": script.RMarkdown,
    "julia": script.JuliaScript,
    "bash": script.BashScript,
}
PREAMBLE_PACKAGES = (
    "snakemake",
    "snakemake_interface_common",
    "snakemake_interface_logger_plugins",
    "snakemake_interface_storage_plugins",
)
"""The packages that the preamble of a Python script imports."""


class Command(NamedTuple):
    """A command for the rule's shell, the `files` that it needs, and the `links` to them by their absolute paths."""

    text: str
    files: dict[str, bytes]
    links: dict[str, str]


def name_shell(job: Any) -> str:
    return Path(job.resources.get("shell_exec") or shell.get_executable()).name


def choose_tmpdir(job: Any) -> str:
    """Return the job's temporary directory. Snakemake leaves its default to the machine that runs the job."""
    tmpdir = job.resources.get("tmpdir")
    return "/tmp" if not tmpdir or isinstance(tmpdir, TBDString) else str(tmpdir)


def build_command(job: Any) -> Command:
    """Return the job's command, with the prefix and the suffix that Snakemake would add."""
    values = {
        "input": job.input._plainstrings(),
        "output": job.output._plainstrings(),
        "log": job.log._plainstrings(),
        "params": job.params,
        "wildcards": job.wildcards,
        "threads": job.threads,
        "resources": ResourceList(fromdict={**dict(job.resources.items()), "tmpdir": choose_tmpdir(job)}),
        "rule": job.name,
        "jobid": job.jobid,
        "bench_iteration": 0 if job.benchmark else None,
    }
    values = job.rule.run_func.__globals__ | values  # a rule of a module has that module's variables
    if job.is_shell:
        command = Command(utils.format(job.rule.shellcmd, **values), {}, {})
    else:
        command = _build_script_command(job, values)
    if str(TBDString()) in command.text:
        raise refuse(job, "has a parameter that depends on the default tmpdir", "set the resource tmpdir")
    return command._replace(text=f"{shell._get_process_prefix(name_shell(job))} {command.text} {shell._process_suffix}")


def read_script(job: Any) -> tuple[Any, str, str]:
    """Return the source file, the text and the language of the job's script or wrapper. Raises WorkflowError."""
    workflow = job.dag.workflow
    if job.is_wrapper:
        found = wrapper.get_script(job.rule.wrapper, workflow.sourcecache, workflow.workflow_settings.wrapper_prefix)
        if isinstance(found, dict):
            raise refuse(job, f"has the wrapper {job.rule.wrapper}, which cannot be read", "check --wrapper-prefix")
        place = (found, workflow.sourcecache, "")
    else:
        place = (str(job.rule.script), workflow.sourcecache, job.rule.basedir)
    path, source, language, _, _ = script.get_source(*place, job.wildcards, job.params)
    if language not in SCRIPT_CLASSES:
        raise refuse(job, f"has the script {path.get_filename()}, which is not in Python, R, Julia or Bash")
    return path, source, language


def _build_script_command(job: Any, values: dict[str, Any]) -> Command:
    path, source, language = read_script(job)
    arguments = dict.fromkeys(inspect.signature(script.ScriptBase).parameters)
    shared = ("output", "params", "wildcards", "threads", "resources", "log", "config", "bench_iteration")
    arguments |= {name: values[name] for name in shared}
    arguments |= {"path": path, "source": source, "input_": values["input"], "rulename": job.name}
    # With an image, the preamble looks for Snakemake's modules where Apptainer would mount them.
    arguments |= {"container_img": "image", "is_local": isinstance(path, script.LocalSourceFile)}
    runner = SCRIPT_CLASSES[language](**arguments)
    content = io.BytesIO()
    runner.write_script(runner.get_preamble(), content)
    name = f"{STEP_DIRECTORY}/script.{path.get_filename()}"
    texts = []
    runner._execute_cmd = lambda text, **words: texts.append(utils.format(text, **words))
    runner.execute_script(name)
    command = Command("\n".join(texts), {name: content.getvalue()}, {})
    if language == "python":
        modules = f"{STEP_DIRECTORY}/snakemake.zip"
        command.files[modules] = _pack_modules()
        command.links[get_snakemake_searchpath_mountpoints()[0]] = modules
    return command


@cache
def _pack_modules() -> bytes:
    """Return a zip file from which an image without Snakemake can import it. Its bytes do not depend on the time."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for package in PREAMBLE_PACKAGES:
            top = Path(importlib.import_module(package).__path__[0])
            for path in sorted(top.rglob("*.py")):
                entry = zipfile.ZipInfo(str(path.relative_to(top.parent)))
                archive.writestr(entry, path.read_bytes(), zipfile.ZIP_DEFLATED)
    return packed.getvalue()
