"""Decides what is left out when a whole folder is sent: the folders of tools, and files of keys and credentials."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from quorate.files.file_formatting import some
from quorate.files.user_notes import ImportantNote

RESULTS_FOLDER = ".quorate-results"
"""Holds the large results of runs on this machine while they last."""
NEVER_MISSED = frozenset({".git", ".hg", ".svn", "__pycache__", RESULTS_FOLDER})
CACHES = frozenset(
    {".ipynb_checkpoints", ".mypy_cache", ".pytest_cache", ".ruff_cache", ".hypothesis", ".terraform", ".direnv"}
    | {".venv", ".tox", ".nox", ".pixi", ".eggs", ".idea", ".vscode"}
)
PRIVATE_KEY = (
    rb"-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----"
    rb"(\r?\n[ \t]*[A-Za-z0-9+/\r\n]|(\\r)?\\n[A-Za-z0-9+/]{32})"  # as a file, in YAML, or in a text of JSON
)
KEY_FILE_BYTES = range(100, 16_000)
_KEY_SUFFIXES = frozenset(
    {"", ".json", ".yaml", ".yml", ".asc", ".txt", ".toml", ".ini", ".cfg", ".conf", ".xml", ".properties"}
    | {".priv", ".private", ".rsa", ".pk", ".crt", ".cer", ".bak", ".old"}
)
"""Only small files with these suffixes are opened, so that a walk stays fast."""
_SETTINGS_SUFFIXES = _KEY_SUFFIXES | {".in", ".lock", ".pip", ".url", ".config"}
_CODE_SUFFIXES = frozenset({".py", ".ipynb", ".r", ".rmd", ".qmd", ".sh", ".mk"})
_CODE_NAMES = frozenset({"makefile", "gnumakefile"})
SEARCHED_BYTES_MAX = 64 * 1024
"""Only the beginning of a file in a folder is searched for passwords."""
_PASSWORD_IN_ADDRESS = rb"""://[^\s/:"'<>{}]{0,200}:(?!\d+[,;?#|])([^\s/@"'<>\\]{1,2000})@[\w\[]"""
_PLACEHOLDER = rb"(?i)\$.*|.*\{.*\}.*|%s|%\(\w+\)s|%\w+%|\[.*\]|[*x.]+|(my|your)?[_-]?(pass(w(or)?d)?|pwd?|token)"
_SECRET_FOLDERS = frozenset(
    {".ssh", ".aws", ".azure", ".gnupg", ".kube", ".docker", ".kaggle", ".quorate", "gcloud", ".password-store"}
)
_SECRET_IN_FOLDER = frozenset({("gh", "hosts.yml"), (".m2", "settings.xml"), (".gradle", "gradle.properties")})
_SECRET = (
    r"(?i)(\.env([._-].*|rc)?|.*\.(env|pem|key|ppk|p8|p12|pfx|jks|keystore|kdbx|tfstate|tfvars|ovpn|opening)"
    r"|id_(rsa|dsa|ecdsa|ed25519)([_-][\w-]*)?|[._]netrc|\.(npmrc|pypirc|pgpass|htpasswd|git-credentials|s3cfg|boto)"
    r"|\.my\.cnf|\.vault-token|\.\w+_history|(kaggle|auth|token)\.(json|pickle)|\.?token|\.?secrets"
    r"|\.(flaskenv|renviron|dev\.vars|dockercfg|databrickscfg|pg_service\.conf|terraformrc)|rclone\.conf"
    r"|(token|cookies)\.txt|(passwords|credentials|[\w-]*accesskeys)\.csv"
    r"|\.?([\w.-]*[._-])?(credentials?|creds|secrets?|passwords?|(api|access|private)[_-]?(keys?|token)"
    r"|client_secret[\w.-]*|service[_-]?account[\w.-]*)(\.(json|ya?ml|toml|ini|cfg|conf|txt))?)"
    r"(~|\.(bak|backup|old|orig))?"
)


def is_secret(file: Path, within: Path) -> bool:
    """Return whether a file holds keys or credentials. The folders between `within` and the file count too."""
    real = Path(os.path.realpath(file)) if os.path.islink(file) else file
    folders = file.parts[len(within.parts) : -1] + (real.parts[-2:-1] if real is not file else ())
    if _SECRET_FOLDERS.intersection(folders) or has_secret_name(file.name) or has_secret_name(real.name):
        return True
    if file.parts[-2:] in _SECRET_IN_FOLDER:
        return True
    if file.suffix.lower() in _SETTINGS_SUFFIXES and not _is_code(file) and _begins_with_password(file):
        return True
    try:
        may_be_key = file.suffix.lower() in _KEY_SUFFIXES and file.stat().st_size in KEY_FILE_BYTES
        return may_be_key and file.is_file() and bool(re.search(PRIVATE_KEY, file.read_bytes()))
    except OSError:
        return False


def has_password_in_address(content: bytes) -> bool:
    """Return whether a text has an address with `USER:PASSWORD@`.

    A variable or a word such as "password" does not count.
    """
    if b"\0" in content[:SEARCHED_BYTES_MAX]:
        return False
    return any(not re.fullmatch(_PLACEHOLDER, found[1]) for found in re.finditer(_PASSWORD_IN_ADDRESS, content))


def _begins_with_password(file: Path) -> bool:
    try:
        if not file.is_file():  # opening a pipe would block
            return False
        with file.open("rb") as stream:
            return has_password_in_address(stream.read(SEARCHED_BYTES_MAX))
    except OSError:
        return False


def _is_code(file: Path) -> bool:
    return file.suffix.lower() in _CODE_SUFFIXES or file.name.lower() in _CODE_NAMES


def has_secret_name(path: str) -> bool:
    return bool(re.fullmatch(_SECRET, path.rpartition("/")[2]))


def is_of_tool(folder: Path, *, keeps_packages: bool = False) -> bool:
    """Return whether the folder is a cache, a node's home or, unless `keeps_packages`, a package environment."""
    if folder.name in CACHES or os.path.lexists(folder / "identity.key"):
        return True
    marks = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
    return not keeps_packages and (folder.name == "node_modules" or any(os.path.lexists(folder / m) for m in marks))


@dataclass
class Sieve:
    """Decides which entries of a folder are sent, and records those that are left out.

    `keeps_packages` is set for a container, which runs its own interpreter.
    """

    keeps_packages: bool = False
    left_out: list[str] = field(default_factory=list)
    folders: list[str] = field(default_factory=list)
    """The paths in the job of the folders that have passed."""
    code_with_passwords: list[str] = field(default_factory=list)
    """These files pass, because the program would not run without them."""

    def passes(self, source: Path, within: Path, *, is_folder: bool) -> bool:
        """Return whether the file or folder may be sent, and record what `tell` will report about it."""
        if source.name in NEVER_MISSED:
            return False
        if is_folder and (source.name in _SECRET_FOLDERS or is_of_tool(source, keeps_packages=self.keeps_packages)):
            self.left_out.append(f"{source}/")
        elif not is_folder and is_secret(source, within):
            self.left_out.append(str(source))
        else:
            if not is_folder and _is_code(source) and _begins_with_password(source):
                self.code_with_passwords.append(str(source))
            return True
        return False

    def tell(self, note: Callable[[str], None], way: str = "pass one with --file or --dir to send it") -> None:
        """Warn of the entries that were left out, and of code that is sent although it seems to contain a password."""
        if names := sorted(set(self.left_out), key=lambda name: (name.count("/"), name)):
            note(ImportantNote(f"left out, as keys, credentials or tool directories: {some(names, 8)}; {way}"))
        if names := sorted(set(self.code_with_passwords)):
            note(ImportantNote(f"including {some(names, 8)}, although a URL there seems to contain a password"))
