"""Lets shell scripts and Makefiles enter the project's environment, which the job is already.

The folder of each environment becomes a link to one that has the job's programs. No link comes back.
"""

import json
import os
from contextlib import suppress

from . import FOLDER, JOURNAL, journal, native, source_of, working_folder
from .environment_tools import FACTS, PREFIX, TOOLS

_TOOL = '#!/bin/bash\nexec /usr/bin/python3 -I -S {prefix}/tools.py {name} "$@"\n'
_ACTIVATE = f"""export VIRTUAL_ENV={PREFIX}
case $BASH_SOURCE in */tools/activate | *conda*/bin/activate | *forge*/bin/activate) conda activate ${{1:+"$1"}};; esac
"""
"""Only that of conda takes a name. That of a virtual environment sees the arguments of the script instead."""
_links: "list[str]" = []
_made_folders: "list[str]" = []


def prepare(facts_file: str) -> None:
    """`facts_file` comes from the client. Its paths start from the working folder."""
    with open(facts_file) as file:
        facts = json.load(file)
    os.remove(facts_file)
    for name in ("locked", "projects"):
        facts[name] = [os.path.normpath(os.path.join(FOLDER, path)) for path in facts[name]]
    python = os.path.realpath(native.OWN_PYTHON if os.path.exists(native.OWN_PYTHON) else "/usr/bin/python3")
    facts.update(folder=FOLDER, journal=JOURNAL, python=python.rpartition("python")[2])
    _write(FACTS, json.dumps(facts))
    _write(f"{PREFIX}/tools.py", source_of("environment_tools"))
    _write(f"{PREFIX}/etc/profile.d/conda.sh", f"export CONDA_PREFIX={PREFIX}\n")
    for name in TOOLS:
        _write(f"{PREFIX}/tools/{name}", _TOOL.format(prefix=PREFIX, name=name))
    _write(f"{PREFIX}/tools/activate", _ACTIVATE)
    _write(f"{PREFIX}/tools/deactivate", "#!/bin/bash\n")
    os.environ["PATH"] = f"{PREFIX}/tools:{os.environ['PATH']}"
    os.mkdir(f"{PREFIX}/bin")
    for folder in filter(os.path.isdir, (f"{PREFIX}/tools", native.OWN_SCRIPTS, "/usr/local/bin", "/usr/bin")):
        for name in sorted(os.listdir(folder)):
            with suppress(FileExistsError):
                os.symlink(f"{folder}/{name}", f"{PREFIX}/bin/{name}")
    for name in ("include", "lib", "share"):  # after `conda activate`, $CONDA_PREFIX must still lead to these
        if os.path.isdir(f"/usr/local/{name}"):
            os.symlink(f"/usr/local/{name}", f"{PREFIX}/{name}")
    for folder in facts["links"]:
        with suppress(OSError):  # the user has sent that folder, or it is read-only
            _link(os.path.normpath(os.path.join(FOLDER, os.path.expanduser(folder))))


def _write(path: str, text: str) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        file.write(text)
    os.chmod(path, 0o755)


def _link(path: str) -> None:
    missing, above = [], os.path.dirname(path)
    while not os.path.lexists(above):
        missing.append(above)
        above = os.path.dirname(above)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    _made_folders.extend(missing)
    os.symlink(PREFIX, path)
    _links.append(path)


def remove() -> None:
    """What a step has sought in these folders is not missed either, so the user is asked for none of their files."""
    for path in (*_links, *(text for name, text in journal.entries() if name == "environment_link")):
        working_folder.temporary.add(path)
        if os.path.islink(path):
            os.remove(path)
    for folder in sorted(_made_folders, reverse=True):
        with suppress(OSError):
            os.rmdir(folder)
