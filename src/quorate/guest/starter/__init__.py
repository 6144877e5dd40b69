"""Starts a script inside a job, as `python` would on the user's machine.

The client sends this folder with each script, as one file, and the runtime runs that file in the script's place. So it
works in every runtime, and on providers of every release. A provider of the second native edition has its own copy.
What runs in the job's own Python must work from Python 3.6 on. Unless the provider has bytecode, each run compiles this
module, and pays for it; the others are compiled when they are needed:

    NAME.py        a part. `begin(value)` runs before the script, if the client gives it a value.
    for_NAME.py    an adapter. `adapt(module)` runs when the module NAME is imported. In NAME, `_` stands for a dot,
                   and `__` for an underscore.
"""

import marshal
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType, TracebackType
    from typing import Any

PACKAGES = "/tmp/.packages"
"""Where the packages of the job lie while it runs: a script that lists its folder must not find them."""
FOLDER = "/"
"""The working folder, whose new files come back. The script may leave it."""
OWN_FILE = "<starter>"
sources: "dict[str, str]" = {}
"""The text of each other module of this folder. Those that few runs need lie packed under the empty name."""
compiled: "dict[str, bytes]" = {}
"""The bytecode of those modules that the provider has compiled for this Python."""
record: "dict[str, Any]" = {}
"""What the run tells the client: True, or texts, under each name."""
RECORD = ".packages/record"
"""The file of the result that has the record: names and texts in turn, each ended by a NUL byte."""
JOURNAL = "/tmp/.journal"
"""The processes of a native run append to this file, in the record's format. Any of them may be killed."""
FIGURES = "/tmp/.figures"
DOWNLOADS = "/tmp/.downloads"
"""Where the responses that the client has fetched lie while the job runs."""
SENT_DOWNLOADS = ".quorate-downloads"
"""Their folder among the files of the job."""
DATA = "/dev/job/data/"
IS_NATIVE = sys.platform != "wasi"
ROOT = "/.job" if IS_NATIVE else ""
"""Where the job's files arrive, and from where they come back."""
is_worker = False
"""Whether the script has started this process."""
added_adapters: "dict[str, Any]" = {}
"""The function that adapts each module which only some runs adapt."""
_ONCE = ("file_times", "root_names", "native_zone")
"""These parts begin once in a run. The others begin in each Python."""
_withheld: "list[Any]" = []
"""Until `open_imports`: the job's folders for imports, the value of the part `project`, and the loaded modules."""


def start(settings: "dict[str, Any]") -> None:
    global FOLDER, is_worker
    sources.update(settings["sources"])
    FOLDER = settings["folder"]
    sys.meta_path.insert(0, Loader(settings["adapted"]))
    is_worker = "usercustomize" in sys.modules  # see `native`
    steps = settings.get("steps") or [settings]  # a job that carries its starter has one step
    parts = {name: value for name, value in settings["parts"].items() if name not in _ONCE}
    if is_worker:
        sys.path += [*(folder for step in steps for folder in _import_folders(step)[1:]), PACKAGES]
    else:
        sys.path[:] = [path for path in sys.path if path.startswith("/usr/")]
        step = _prepare(settings, steps)
        sys.argv[0] = step["script"]
        _withheld[:] = [*_import_folders(step), PACKAGES], parts.pop("project", None), set(sys.modules)
    if IS_NATIVE:
        part("interpreter").prepare()
    for name, value in parts.items():
        part(name).begin(value)
    if IS_NATIVE:
        part("interpreter").complete()
    if not is_worker:
        _run({**settings, **step})


def open_imports(keeps_loaded: bool = False) -> None:
    """Let imports find the job's files. This comes last, because a file with the name of a module that the starter
    needs would run before the script, where no reader of a bundle expects code."""
    if not _withheld:
        return
    folders, project, loaded = _withheld
    _withheld.clear()
    added = [name for name in sys.modules if name not in loaded and not name.startswith(__name__)]
    if not keeps_loaded and any(getattr(sys.modules[name], "__file__", None) for name in added):
        part("project").forget_replaced(added, folders)
    if project:
        part("project").begin(project)
    sys.path[:] = dict.fromkeys([*folders, *sys.path])


def _import_folders(step: "dict[str, Any]") -> "list[str]":
    return [os.path.normpath(os.path.join(FOLDER, folder)) for folder in step["folders"]]


def _prepare(settings: "dict[str, Any]", steps: "list[dict[str, Any]]") -> "Any":
    """Put the files in their places, and return the step that this process runs."""
    if IS_NATIVE and os.path.isabs(sys.argv[0]):  # the job's own Python starts when the files are in place
        return part("native").take_over(steps)
    os.rename(os.path.dirname(sys.argv[0]), PACKAGES)
    if os.path.isdir(SENT_DOWNLOADS):
        os.rename(SENT_DOWNLOADS, DOWNLOADS)
    part("working_folder").enter(settings["home"], settings["empty"])
    os.environ.update(settings["environment"])
    for name in _ONCE:
        if name in settings["parts"]:
            part(name).begin(settings["parts"][name])
    if IS_NATIVE:
        return part("native").run_steps(settings, steps)
    os.remove(f"{PACKAGES}/start.py")
    # A runtime ends so too, after it has closed the script's files and databases.
    os._exit = lambda status, leave=os._exit: finish() or leave(status)  # type: ignore
    return steps[0]


def _run(settings: "dict[str, Any]") -> None:
    if not IS_NATIVE and settings["main"] != ("quorate.calling",):
        for name in ("read", "readall", "readinto"):
            _watch_input(sys.stdin.buffer.raw, name)  # type: ignore[union-attr]
        _watch_input(os, "read")
    try:
        for name in settings["mentioned"]:
            if name in sys.modules:  # the runtime has imported it beforehand
                adapt(name)
        if settings["main"] and not settings["main"][0].startswith(__name__):  # it is among the job's files
            open_imports()
        is_first_edition_call = IS_NATIVE and "steps" not in settings and settings["main"] == ("quorate.calling",)
        begin_call = part("call_clock").advance if is_first_edition_call else lambda: None
        if IS_NATIVE and part("interpreter").is_chunk(settings):
            part("chunk_template").serve(settings["needs"], begin_call)
        elif settings["main"]:
            begin_call()
            __import__(settings["main"][0], fromlist=["main"]).main(*settings["main"][1:])
        else:
            run_file(settings["script"])
    except SystemExit:
        raise
    except BaseException as fault:
        if isinstance(fault, ModuleNotFoundError) and not IS_NATIVE:
            flags = {name: getattr(sys.flags, name) for name in dir(sys.flags) if name[0] != "_"}
            sys.flags = type(sys.implementation)(**dict(flags, no_site=0))  # type: ignore  # or 3.15 advises a venv
        sys.excepthook(type(fault), fault, without_own_frames(fault))
        sys.exit(130 if IS_NATIVE and isinstance(fault, KeyboardInterrupt) else 1)


def run_file(path: str) -> None:
    names = vars(sys.modules["__main__"])
    names["__file__"] = os.path.abspath(path)
    if IS_NATIVE:
        path = names["__loader__"].path = names["__file__"] = part("interpreter").script_path(path)
    with open(path, "rb") as file:
        source = file.read()
    code = compile(source, path, "exec", dont_inherit=True)  # it may import a codec, or unicodedata
    open_imports()
    exec(code, names)


def _watch_input(owner: "Any", name: str) -> None:
    """Record whether the script reaches the end of its input. Natively, the shim does that for all processes."""
    original = getattr(owner, name)

    def read(*arguments: "Any") -> "Any":
        found = original(*arguments)
        if not found and (owner is not os or arguments[0] == 0):
            note("input")
        return found

    setattr(owner, name, read)


def note(name: str, text: str = "") -> None:
    """Adds to the record."""
    if not record.setdefault(name, {}).get(text):
        record[name][text] = True
        append(name, text)


def append(name: str, text: str) -> None:
    if IS_NATIVE and "\0" not in text:
        journal = os.open(JOURNAL, os.O_WRONLY | os.O_APPEND)  # each time anew: a script may close all descriptors
        os.write(journal, os.fsencode(f"{name}\0{text}\0"))
        os.close(journal)


def finish() -> None:
    if "_sqlite3" in sys.modules:
        __import__("gc").collect()  # a connection that nobody has closed would leave its journal
    pairs = [(name, text) for name, texts in record.items() for text in ([""] if texts is True else texts)]
    part("lookups").EVENTS.clear()
    if sys.modules[os.name].access(FIGURES, os.F_OK):  # each call of a chunk pays for this, and `os.stat` is watched
        part("figures").name_all()
    pairs += [("left", path) for path in part("working_folder").leave()[:10]]
    if pairs:
        os.makedirs(os.path.dirname(f"{ROOT}/{RECORD}"), exist_ok=True)
        with open(f"{ROOT}/{RECORD}", "wb") as file:
            file.write(os.fsencode("".join(f"{name}\0{text}\0" for name, text in pairs)))


def part(name: str) -> "Any":
    return __import__(f"{__name__}.{name}", fromlist=["begin"])


def source_of(name: str) -> str:
    if name not in sources and "" in sources:
        texts = __import__("zlib").decompress(__import__("binascii").a2b_base64(sources.pop(""))).decode().split("\0")
        sources.update(zip(texts[::2], texts[1::2]))
    return sources.get(name, "")


def adapt(name: str) -> None:
    (added_adapters.get(name) or part("for_" + name.replace("_", "__").replace(".", "_")).adapt)(sys.modules[name])


def without_own_frames(fault: BaseException) -> "TracebackType | None":
    """The traceback of `fault`, from which the starter's frames are taken out."""
    if IS_NATIVE and sys.version_info < (3, 11):
        return part("older_pythons").without_own_frames(fault)  # type: ignore[no-any-return]
    kept, step = [], fault.__traceback__
    while step:
        if not step.tb_frame.f_code.co_filename.startswith(OWN_FILE):
            kept.append(step)
        step = step.tb_next
    for earlier in reversed(kept):
        earlier.tb_next, step = step, earlier
    return fault.with_traceback(step).__traceback__


class Loader:
    """Imports the modules of this folder from `sources`, and lets each adapter follow the import of its module."""

    def __init__(self, adapted: "list[str]") -> None:
        self._adapted = set(adapted)
        self._loaders: dict[str, Any] = {}

    def find_spec(self, name: str, path: "Any" = None, target: "Any" = None) -> "Any":
        package, _, last = name.partition(".")
        if package == __name__:
            return type(sys.__spec__)(name, self) if source_of(last) else None  # type: ignore[arg-type]
        if name not in self._adapted and name not in added_adapters:
            return None
        finders = (one for one in sys.meta_path if one is not self and hasattr(one, "find_spec"))  # an old six has none
        specs = (finder.find_spec(name, path, target) for finder in finders)
        spec = next(filter(None, specs), None)
        if spec is None and name == "multiprocessing":  # its adapter fills it
            return type(sys.__spec__)(name, self, is_package=True)  # type: ignore[arg-type]
        origin = (spec and spec.origin) or ""
        # Not the user's own module, nor the compiled half of cv2, which has the same name.
        if spec and spec.loader and origin.startswith(("/usr/", PACKAGES)) and not origin.endswith(".so"):
            self._loaders[name], spec.loader = spec.loader, self  # type: ignore[assignment]
        return spec

    def create_module(self, spec: "Any") -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        spec: Any = module.__spec__
        if spec.name in self._loaders:
            spec.loader = module.__loader__ = self._loaders.pop(spec.name)
            spec.loader.exec_module(module)
            adapt(spec.name)
        elif spec.name in self._adapted:
            adapt(spec.name)
        elif spec.name in compiled:
            exec(marshal.loads(compiled[spec.name]), vars(module))
        else:
            source = source_of(spec.name.partition(".")[2])
            exec(compile(source, f"{OWN_FILE}/{spec.name}", "exec", dont_inherit=True), vars(module))
