"""Decides what is left out when a whole directory is sent: tool directories, and files with keys or credentials."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from quorate.errors import Fix, Options, PolicyRefused
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.files.operating_system import IS_WINDOWS, is_link, with_slashes
from quorate.files.user_notes import ImportantNote
from quorate.model.demands import PUBLIC_PASSWORD
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.model.text_encodings import as_utf8

RESULTS_FOLDER = ".quorate-results"
"""The directory that temporarily holds the large results of local runs."""
UNCHECKED_FOLDERS = re.compile(r"unchecked-(elements|here-\d+|job-[0-9a-f]{8})|unfinished-[0-9a-f]{8}")
"""The directories of what `--vote-on` has left unchecked, and of the states of unfinished chains. Their files are no
final results, so they become the input of a later job only if the user names them."""
INDEX_COLUMNS = ("run", "state", "directory", "credits")
"""The first columns of `elements.csv`, the index of a batch's results."""
NEVER_MISSED = frozenset({".git", ".hg", ".svn", "__pycache__", RESULTS_FOLDER})  # left out without a warning
CACHES = frozenset(
    {".ipynb_checkpoints", ".mypy_cache", ".pytest_cache", ".ruff_cache", ".hypothesis", ".terraform", ".direnv"}
    | {".venv", ".tox", ".nox", ".pixi", ".eggs", ".idea", ".vscode"}
)
PRIVATE_KEY = (
    rb"-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----"
    rb"(\r?\n[ \t]*[A-Za-z0-9+/\r\n]|(\\r)?\\n[A-Za-z0-9+/]{32})"  # in a key file, in YAML, or in a JSON string
)
KEY_FILE_BYTES = range(100, 16_000)
_KEY_SUFFIXES = frozenset(
    {"", ".json", ".yaml", ".yml", ".asc", ".txt", ".toml", ".ini", ".cfg", ".conf", ".xml", ".properties"}
    | {".priv", ".private", ".rsa", ".pk", ".crt", ".cer", ".bak", ".old"}
)
"""Only small files with these suffixes are searched for private keys, so that walking a directory stays fast."""
_SETTINGS_SUFFIXES = _KEY_SUFFIXES | {".in", ".lock", ".pip", ".url", ".config"}
_CODE_SUFFIXES = frozenset({".py", ".ipynb", ".r", ".rmd", ".qmd", ".sh", ".mk"})
_CODE_NAMES = frozenset({"makefile", "gnumakefile"})
SEARCHED_BYTES_MAX = 64 * 1024
"""When a directory is sent, only this many bytes at the start of a file are searched for passwords."""
_PASSWORD_IN_ADDRESS = rb"""://[^\s/:"'<>{}]{0,200}:(?!\d+[,;?#|])([^\s/@"'<>\\]{1,2000})@[\w\[]"""
_PLACEHOLDER = (
    rb"(?i)\$.*|[^{]*+\{[^}]*+\}.*|%s|%\(\w+\)s|%\w+%|\[.*\]|[*x.]+|(my|your)?[_-]?(pass(w(or)?d)?|pwd?|token)"
)
_ASSIGNMENT = (
    rb"""(?:\\?["']\]?)?(?:: ?str)?[ \t]{0,40}+(?:<-|:=|=>|[=:])[ \t]{0,40}+"""
    rb"""(?:\\?["'](?P<quoted>[^\s"'\\]{6,500}+)\\?["']"""
    rb"""|(?P<bare>[^\s"'\\,;()\[\]]{6,500}+)[ \t]{0,40}+(?:[\r\n#]|\Z))"""
)
_SECRET_SETTINGS = {
    "a password": (rb"pass(?:word|wd|phrase)?", rb"pwd"),
    "a token or a key": (rb"token", rb"secret", rb"key(?:(?<=apikey)|(?<=api[_.-]key)|(?<=(?:access|secret)[_.-]key))"),
}
"""Patterns for the endings of the names of secret settings. Each begins with a literal, which speeds up the search."""
_NO_SECRET = (
    rb"(?i)pass|pwd|secret|token|your|example|sample|dummy|fake|test|change.?(me|it)|replace|insert|placeholder|redacted"
    rb"|x{4}|\*{3}|\.\.\.|://|[<>{}]|^[$%@~/.:_!\[(-]|\.(txt|json|ya?ml|pem)$|^(abc)?123"
)
"""A value that matches is no secret, but a placeholder, a reference to the secret, or the name of a field."""
_ISSUED_TOKENS = (
    rb"gh[pousr]_[A-Za-z0-9]{36}",
    rb"github_pat_\w{60}",
    rb"glpat-[\w-]{20}",
    rb"xox[abprs]-[0-9]{8,20}-[\w-]{16}",
    rb"sk-(?:(?:proj|ant)-[\w-]{40}|[A-Za-z0-9]{32})",
    rb"sk_live_[A-Za-z0-9]{20}",
    rb"hf_[A-Za-z]{34}\b",
    rb"pypi-AgE[\w-]{50}",
    rb"AKIA[A-Z2-7]{16}(?![\w+/])",
    rb"AIza[\w-]{35}(?![\w+/-])",
    rb"Bearer (?=[\w.-]{0,40}[0-9])[\w.-]{24}",
)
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


def match_files(pattern: str) -> Iterator[str]:
    """Yield the files that match a pattern of `--each`, but no index or unchecked directory that it does not name."""
    named = Path(pattern).parts
    for path in filter(os.path.isfile, glob.iglob(pattern, recursive=True)):
        *folders, name = Path(path).parts
        is_unchecked = any(UNCHECKED_FOLDERS.fullmatch(folder) and folder not in named for folder in folders)
        if not is_unchecked and (name in named or not _is_index(Path(path))):
            yield with_slashes(path)


def _is_index(file: Path) -> bool:
    """Return whether the file is the index of a batch, which must not become an input by a pattern like `*.csv`.

    The same command would then have other inputs, and pay for all of its runs again.
    """
    if not re.fullmatch(r"elements(\.[0-9]+)?\.csv", file.name) or not (file.is_file() and os.access(file, os.R_OK)):
        return False
    with file.open(encoding="utf-8-sig", errors="replace") as text:
        return text.read(100).startswith(",".join(INDEX_COLUMNS))


def is_left_out(path: Path, within: Path) -> bool:
    """Return whether Quorate leaves out a file or a directory when it sends the directory that contains it.

    It leaves out keys and credentials, the directories of tools, unchecked or unfinished results, and the index of
    a batch.

    Args:
        path: The file or directory. It is judged by its name and, for settings and keys, by its content.
        within: The directory at the start of `path` that the user has chosen, and whose own name does not count.
    """
    return not Sieve().passes(path, within, is_folder=path.is_dir())


def is_secret(file: Path, within: Path) -> bool:
    """Return whether a file holds keys or credentials, or is in a directory below `within` that does, like `.ssh`."""
    # On Windows, `.ENV.` and `ENV~1` are other names of the file `.env`.
    real = Path(os.path.realpath(file)) if IS_WINDOWS or is_link(file) else file
    is_alias = real is not file and str(real) != os.path.abspath(file)
    folders = file.parts[len(within.parts) : -1] + (real.parts[-2:-1] if is_alias else ())
    if (
        _SECRET_FOLDERS.intersection(map(os.path.normcase, folders))
        or has_secret_name(file.name)
        or has_secret_name(real.name)
    ):
        return True
    if _SECRET_IN_FOLDER.intersection((file.parts[-2:], real.parts[-2:])):
        return True
    if file.suffix.lower() in _SETTINGS_SUFFIXES and not _is_code(file) and _has_password_near_start(file):
        return True
    try:
        may_be_key = file.suffix.lower() in _KEY_SUFFIXES and file.stat().st_size in KEY_FILE_BYTES
        return may_be_key and file.is_file() and bool(re.search(PRIVATE_KEY, file.read_bytes()))
    except OSError:
        return False


def require_no_password_in_code(files: Iterable[RunFile]) -> None:
    """Raise PolicyRefused if the user's code has a password in a URL. Among the packages, only a function is theirs."""
    for file in files:
        is_package = file.path.startswith(PACKAGES)
        is_own = file.path.endswith("function.value") if is_package else _is_code(Path(file.path))
        if is_own and has_password_in_address(file.content):
            name = "the function" if is_package else some([name_of(file.path)])
            message = f"{name} seems to have a password in a URL, and everyone on the network can read a public job"
            allowance = Options(allow=[PUBLIC_PASSWORD])
            fix = Fix("remove it, or omit ", Options("public"), "; if it is no secret, add ", allowance)
            raise PolicyRefused(message, field="public", fix=fix)


def has_password_in_address(content: bytes) -> bool:
    """Return whether the text has a URL with `USER:PASSWORD@`. Variables and placeholders do not count as passwords."""
    if b"\0" in content[:SEARCHED_BYTES_MAX]:
        return False
    return any(not re.fullmatch(_PLACEHOLDER, found[1]) for found in re.finditer(_PASSWORD_IN_ADDRESS, content))


def describe_secret(content: bytes) -> str:
    """Return the kind of secret that the text seems to contain, such as "a password", or "". Runs in linear time."""
    content = as_utf8(content)
    if re.search(PRIVATE_KEY, content):
        return "a private key"
    if b"\0" in content[:SEARCHED_BYTES_MAX]:
        return ""
    if has_password_in_address(content):
        return "a password in a URL"
    for token in (found for pattern in _ISSUED_TOKENS for found in re.finditer(pattern, content)):
        is_inside_word = re.fullmatch(rb"[\w+-]", content[max(0, token.start() - 1) : token.start()])
        if not is_inside_word and not re.search(rb"(?i)x{6}|0{6}|example|your", token[0]):
            return "an access token"
    lowered = content.lower()
    for kind, names in _SECRET_SETTINGS.items():
        settings = (found for name in names for found in re.finditer(name + _ASSIGNMENT, lowered))
        if any(_is_literal_secret(setting, is_password=kind == "a password") for setting in settings):
            return kind
    return ""


def _is_literal_secret(setting: re.Match[bytes], *, is_password: bool) -> bool:
    value = setting["quoted"] or setting["bare"]
    if re.search(_NO_SECRET, value) or not value.isascii():
        return False
    is_mixed = bool(re.search(rb"[0-9]", value) and re.search(rb"[a-z]", value))
    # Without quotation marks, the value may be an expression of a program.
    if setting["bare"] and (not is_mixed or re.fullmatch(rb"[a-z_]\w*+(\.\w++)+|[a-z]++(_[a-z]++)+_?[0-9]*", value)):
        return False
    if not is_password:  # parsers and language models also assign to `token`, but their values are words
        return is_mixed and len(value) >= 16 and len(re.findall(rb"[0-9]", value)) > 2
    return is_mixed or setting[0].startswith((b"passw", b"passphrase"))


def _has_password_near_start(file: Path) -> bool:
    try:
        if not file.is_file():  # opening a pipe would block
            return False
        with file.open("rb") as stream:
            return has_password_in_address(stream.read(SEARCHED_BYTES_MAX))
    except OSError:
        return False


def _is_code(file: Path) -> bool:
    return file.suffix.lower() in _CODE_SUFFIXES or file.name.lower() in _CODE_NAMES


def is_git_history(path: Path) -> bool:
    """Return whether the path is inside `.git` and reveals more than commit hashes and the names of refs."""
    return any(
        folder == ".git" and name not in ("HEAD", "refs", "packed-refs") for folder, name in pairwise(path.parts)
    )


def has_secret_name(path: str) -> bool:
    name = path.rpartition("/")[2]
    return bool(re.fullmatch(_SECRET, name)) or (IS_WINDOWS and name.lower() == "pgpass.conf")


def is_tool_directory(folder: Path, *, keeps_packages: bool = False) -> bool:
    """Return whether the directory is a cache, a node's home or, unless `keeps_packages`, a package environment."""
    if folder.name in CACHES or os.path.lexists(folder / "identity.key"):
        return True
    marks = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
    return not keeps_packages and (folder.name == "node_modules" or any(os.path.lexists(folder / m) for m in marks))


@dataclass
class Sieve:
    """Decides which entries of a directory are sent, and records those that are left out.

    `keeps_packages` also allows package environments. It is set for a container, which runs its own interpreter.
    """

    keeps_packages: bool = False
    left_out: list[str] = field(default_factory=list)
    folders: list[str] = field(default_factory=list)
    """The job paths of the directories that are sent."""
    links: dict[str, str] = field(default_factory=dict)
    """The targets of the symbolic links in those directories, by job path."""
    code_with_passwords: list[str] = field(default_factory=list)
    """Source files that seem to contain a password. They are still sent, because the program needs them."""

    def passes(self, source: Path, within: Path, *, is_folder: bool) -> bool:
        """Return whether the file or directory may be sent, and record the warnings that `tell` reports later."""
        if source.name in NEVER_MISSED:
            return False
        is_withheld = os.path.normcase(source.name) in _SECRET_FOLDERS or UNCHECKED_FOLDERS.fullmatch(source.name)
        if is_folder and (is_withheld or is_tool_directory(source, keeps_packages=self.keeps_packages)):
            self.left_out.append(f"{source.as_posix()}/")
        elif not is_folder and (is_secret(source, within) or _is_index(source)):
            self.left_out.append(source.as_posix())
        else:
            if not is_folder and _is_code(source) and _has_password_near_start(source):
                self.code_with_passwords.append(source.as_posix())
            return True
        return False

    def list_secret_files(self) -> list[str]:
        """Return the files that were left out, except for Quorate's own, which a plain run would not have either."""
        return [name for name in self.left_out if not (name.endswith(("/", ".opening")) or _is_index(Path(name)))]

    def tell(self, note: Callable[[str], None], advice: str = "pass one with --file or --dir to send it") -> None:
        """Warn of the entries that were left out, and of code that is sent although it seems to contain a password."""
        if indexes := sorted({name for name in self.left_out if _is_index(Path(name))}):
            note(ImportantNote(f"left out, as the index of a batch: {some(indexes, 8)}; {advice}"))
        if names := sorted(set(self.left_out).difference(indexes), key=lambda name: (name.count("/"), name)):
            note(ImportantNote(f"left out, as keys, credentials or tool directories: {some(names, 8)}; {advice}"))
        if names := sorted(set(self.code_with_passwords)):
            note(ImportantNote(f"including {some(names, 8)}, although a URL there seems to contain a password"))
