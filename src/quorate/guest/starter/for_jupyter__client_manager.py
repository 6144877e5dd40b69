"""Lets nbconvert, nbclient, nbexec and papermill run their cells in `jupyter_kernel`.

A real kernel needs sockets. Its threads and the tool's timers would also move the job's clock, and split the outputs,
by the real time. Here the tool and the kernel take turns, so no timer runs out. It works from jupyter_client 5 on.
"""

import functools
import inspect
import json
import os
import subprocess
import sys
from typing import Any

from . import append, part

_DEFAULT_KERNELS = ("", "python", "python3")
_SERVE = f"__import__({__package__!r}).part('jupyter_kernel').serve"
_HISTORY_OPTION = "--HistoryManager."


class KernelProcess:
    """A Python that answers each request with one line of JSON."""

    def __init__(self, folder: "str | None", variables: "dict[str, str]") -> None:
        (its_input, requests), (answers, its_output) = os.pipe(), os.pipe()
        self._process = subprocess.Popen(
            [sys.executable, "-c", f"{_SERVE}({its_input}, {its_output})"],
            cwd=folder,
            env={**variables, "PYTHONUSERBASE": os.environ["PYTHONUSERBASE"]},  # it leads to the starter
            stdin=subprocess.DEVNULL,
            pass_fds=(its_input, its_output),
        )
        os.close(its_input)
        os.close(its_output)
        self._requests, self._answers = os.fdopen(requests, "w"), os.fdopen(answers)
        self.is_alive = True
        self.info = self._receive()

    def execute(self, request: "dict[str, Any]") -> Any:
        print(json.dumps(request), file=self._requests, flush=True)
        return self._receive()

    def _receive(self) -> Any:
        line = self._answers.readline()
        if not line:
            self.stop()
            raise RuntimeError(f"Kernel died with exit code {self._process.returncode}")
        return json.loads(line)

    def stop(self) -> None:
        """The kernel always gets the time to close its files, because a signal would arrive by the real time."""
        self.is_alive = False
        self._requests.close()
        self._answers.close()
        self._process.wait()


def adapt(module: Any) -> None:
    methods: dict[str, Any] = {
        "start_kernel": _start,
        "restart_kernel": _restart,
        "shutdown_kernel": _stop,
        "is_alive": _is_alive,
        **dict.fromkeys(("interrupt_kernel", "cleanup", "cleanup_resources"), lambda *arguments, **options: None),
    }
    for manager in filter(None, (module.KernelManager, getattr(module, "AsyncKernelManager", None))):
        for name, method in methods.items():
            if hasattr(manager, name):
                is_async = manager is not module.KernelManager and inspect.iscoroutinefunction(getattr(manager, name))
                setattr(manager, name, part("jupyter_messages").as_coroutine(method) if is_async else method)
        manager.has_kernel = property(_is_alive)
        manager.client = lambda self, **options: part("jupyter_messages").make_client(self)


def _start(manager: Any, **options: Any) -> None:
    variables = {**(options.get("env") or os.environ), **_variables_of_kernel(manager)}
    for argument in options.get("extra_arguments") or ():
        if not argument.startswith(_HISTORY_OPTION):
            append("kernel_option", argument)
    manager.start_job_kernel = functools.partial(KernelProcess, options.get("cwd"), variables)
    manager.job_kernel = manager.start_job_kernel()


def _variables_of_kernel(manager: Any) -> "dict[str, str]":
    """A step may have installed a kernel under another name. It counts if it is IPython's."""
    name = manager.kernel_name or ""
    if name in _DEFAULT_KERNELS:
        return {}
    try:
        specification = manager.kernel_spec
        if not {"ipykernel", "ipykernel_launcher"} & set(specification.argv):
            raise LookupError(f"a job cannot start the kernel {name}")
    except LookupError:  # NoSuchKernel is one too
        append("kernel", name)
        raise
    return dict(specification.env)


def _restart(manager: Any, *arguments: Any, **options: Any) -> None:
    _stop(manager)
    manager.job_kernel = manager.start_job_kernel()


def _stop(manager: Any, *arguments: Any, **options: Any) -> None:
    if _is_alive(manager):
        manager.job_kernel.stop()


def _is_alive(manager: Any) -> bool:
    return hasattr(manager, "job_kernel") and manager.job_kernel.is_alive
