"""IPython's shell as Jupyter's kernel sets it up, but without sockets, threads and a database of its history.

It works with IPython 5 and all later releases.
"""
# mypy: disable-error-code="import-not-found,misc"

import os
import re
import sys
import warnings
from importlib.machinery import ModuleSpec
from types import SimpleNamespace
from typing import Any

import IPython
from IPython.core.displayhook import DisplayHook
from IPython.core.displaypub import DisplayPublisher
from IPython.core.interactiveshell import InteractiveShell
from IPython.core.magics import execution
from IPython.display import Image, display
from traitlets.config import Config

from . import added_adapters, figures, ipython_commands, ipython_outputs, part, without_own_frames

_PROFILE_FOLDER = "/tmp/.ipython"
_HAS_INLINE_PACKAGE = IPython.version_info >= (7, 23)
"""Earlier releases take the backend for inline figures from ipykernel."""
_BACKENDS_FOR_FILES = ("agg", "pdf", "ps", "svg")
_TIMING = re.compile(r"CPU times: |Wall time: |Compiler : |Parser   : |.* per loop\b")


class _ResultHook(DisplayHook):
    """Gets the values of the expressions that a cell shows."""

    def write_output_prompt(self) -> None:
        pass

    def write_format_data(self, format_dict: Any, md_dict: Any = None) -> None:
        content = ipython_outputs.content_of(format_dict, md_dict)
        ipython_outputs.add({"output_type": "execute_result", "execution_count": self.prompt_count, **content})

    def finish_displayhook(self) -> None:
        self._is_active = False


class _Publisher(DisplayPublisher):
    def publish(self, data: Any, metadata: Any = None, source: Any = None, **options: Any) -> None:
        display_id = (options.get("transient") or {}).get("display_id")
        ipython_outputs.display(data, metadata, display_id, is_update=options.get("update", False))

    def clear_output(self, wait: bool = False) -> None:
        ipython_outputs.clear(wait)


class ZMQInteractiveShell(InteractiveShell):
    """pandas, tqdm and many notebooks recognise Jupyter by the name of this class, or by its attribute `kernel`."""

    kernel = SimpleNamespace(comm_manager=SimpleNamespace(register_target=lambda name, handler: None))

    def enable_gui(self, gui: Any = None) -> None:
        """A job has no windows, and so needs no event loop for them."""

    def enable_matplotlib(self, gui: Any = None) -> Any:
        return super().enable_matplotlib(gui if gui in _BACKENDS_FOR_FILES else "inline")

    def ask_exit(self) -> None:
        sys.exit()

    def showtraceback(self, exc_tuple: Any = None, *arguments: Any, **options: Any) -> None:
        fault = (exc_tuple or sys.exc_info())[1]
        if isinstance(fault, SystemExit) and not fault.code:  # the notebook ends without an error
            return
        if fault is not None and fault.__traceback__:
            exc_tuple = (type(fault), fault, without_own_frames(fault))
        super().showtraceback(exc_tuple, *arguments, **options)

    def _showtraceback(self, etype: Any, evalue: Any, stb: Any) -> None:
        ipython_outputs.add({"output_type": "error", "ename": etype.__name__, "evalue": str(evalue), "traceback": stb})


def start_shell() -> Any:
    sys.stdout = ipython_outputs.CellStream("stdout")
    sys.stderr = ipython_outputs.CellStream("stderr")
    os.makedirs(_PROFILE_FOLDER, exist_ok=True)
    config = Config({"HistoryManager": {"enabled": False, "hist_file": ":memory:"}, "IPKernelApp": {"quiet": True}})
    shell = ZMQInteractiveShell.instance(
        config=config, ipython_dir=_PROFILE_FOLDER, displayhook_class=_ResultHook, display_pub_class=_Publisher
    )
    sys.modules["ipykernel.zmqshell"] = sys.modules[__name__]  # others look for this name, or import the class from it
    shell.set_hook("show_in_pager", lambda *arguments, **options: None)  # Jupyter keeps help texts out of the file too
    shell.extension_manager.load_extension("storemagic")
    shell.push({"exit": sys.exit, "quit": sys.exit}, interactive=False)
    warnings.filterwarnings("ignore", "To exit: use")
    added_adapters["ipywidgets.widgets.widget_output"] = ipython_outputs.follow_output_widgets
    ipython_commands.install(shell)
    _adapt_timing(shell)
    _show_figures_inline()
    return shell


def _adapt_timing(shell: Any) -> None:
    """The clock of a job does not measure work. `%timeit` would repeat its statement for hours to fill 0.2 seconds."""
    timeit = shell.find_line_magic("timeit")

    def run_once(line: str = "", cell: "str | None" = None, local_ns: Any = None) -> Any:
        figures.say("the clock of a job does not measure work, so the times of %timeit mean nothing")
        counts = [f"-{letter}1" for letter in "nr" if not re.search(rf"(^|\s)-[a-z]*{letter} ?\d", line)]
        return timeit(" ".join([*counts, line]), cell, **({} if local_ns is None else {"local_ns": local_ns}))

    def print_timing(*values: Any, **options: Any) -> None:
        if len(values) == 1 and not options and _TIMING.match(str(values[0])):
            ipython_outputs.print_each(to_job="", to_cell=f"{values[0]}\n")
        else:
            print(*values, **options)

    vars(run_once).update(vars(timeit.__func__))  # IPython marks the magics that need the local scope
    shell.register_magic_function(run_once, "line_cell", "timeit")
    execution.print = print_timing


def _show_figures_inline() -> None:
    figures.inline_backend = "matplotlib_inline.backend_inline"
    if not _HAS_INLINE_PACKAGE:
        figures.inline_backend = "ipykernel.pylab.backend_inline"
        sys.meta_path.append(_InlineFinder)
    figures.deliver = lambda png: display(Image(png))
    figures.display = display


class _InlineFinder:
    """Offers `ipython_inline` under the names that an old IPython imports, if the job has no ipykernel."""

    PACKAGES = ("ipykernel", "ipykernel.pylab")
    MODULES = ("ipykernel.pylab.config", "ipykernel.pylab.backend_inline")

    @classmethod
    def find_spec(cls, name: str, path: Any = None, target: Any = None) -> Any:
        loader: Any = cls
        return ModuleSpec(name, loader, is_package=name in cls.PACKAGES) if name in cls.PACKAGES + cls.MODULES else None

    @staticmethod
    def create_module(spec: Any) -> None:
        return None

    @classmethod
    def exec_module(cls, module: Any) -> None:
        if module.__name__ in cls.MODULES:
            part("ipython_inline").fill(module)
