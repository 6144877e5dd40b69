"""Keeps files out of a bundle, and keeps secrets from being published by accident.

A bundle lists a withheld file only by a salted digest. The salts are in a private *opening* file beside the bundle.
"""

from __future__ import annotations

import contextlib
import io
import os
import re
import zipfile
import zlib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path

import msgspec

from quorate.bundle.code_files import is_code, is_never_withheld
from quorate.bundle.format import (
    DOCUMENT_BYTES_MAX,
    STDIN,
    WITHHELD_STDOUT,
    InputFile,
    NativeRuntime,
    Opening,
    RecipeStarts,
    decode_document,
    encode_document,
    sha256_of,
)
from quorate.bundle.large_folder import StampedFile
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import (
    ResultFiles,
    hash_content,
    list_contents,
    measure_content,
)
from quorate.errors import BadBundle, Fix, Options, PolicyRefused, TooLarge, WrongKey
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.files.private import replace_file
from quorate.files.saved_text import read_text
from quorate.files.zip_archives import ZIP_MAGIC
from quorate.model.runs.run_settings import SETTINGS_FILE
from quorate.model.runs.workspace import PACKAGES
from quorate.publishing.leaks.search import read_beginning
from quorate.publishing.leaks.texts import unpack
from quorate.publishing.leaks.values import Leak
from quorate.publishing.private_data.disclosure import STDOUT
from quorate.publishing.private_data.secret_settings import SECRET_NAME
from quorate.publishing.recipe_runs import RecipeRun
from quorate.scripts.excluded_files import KEY_FILE_BYTES, PRIVATE_KEY, has_password_in_address, has_secret_name

OPENING_SUFFIX = ".opening"
PRIVATE_STDIN = "let the script open the data by its file name, withhold that file, and pass no standard input"
"""The way to keep the standard input private, which a bundle cannot withhold."""
SALT_BYTES = 32
SEEDS_PATH = SETTINGS_FILE
"""The path under which an opening file has the salt of the seeds. No input or output can have it."""
_STDIN_NAME = "the standard input"
_NAMED_FILES_MAX = 20
_SEARCHED_FILES_MAX = 100
_SEARCHED_BYTES_MIN = 64
"""Limits on the search for withheld files inside other files: it is slow, and a short text would match by chance."""


def opening_beside(bundle: Path) -> Path:
    return bundle.absolute().with_suffix(OPENING_SUFFIX)


def read_opening(path: Path) -> Opening:
    """Read an opening file. Raises a UserError."""
    text = read_text(path, "opening", DOCUMENT_BYTES_MAX, "ask the author for the file that --withhold has written")
    try:
        return decode_document(text.encode(), Opening, str(path))
    except BadBundle as error:
        raise WrongKey(
            f"{path} is not a valid opening file: {error.message}", field="opening", fix="copy the file again"
        ) from None


def choose_salts(opening: Path, paths: Collection[str]) -> dict[str, str]:
    """Return the salts of an existing opening file, and new ones for further paths.

    Existing salts are kept, because nobody could rerun an already published bundle without them.
    """
    known = read_opening(opening).salts if opening.exists() else {}
    salted = (*paths, SEEDS_PATH) if paths else ()  # A bundle that withholds a file withholds its seeds too.
    return {path: os.urandom(SALT_BYTES).hex() for path in salted} | known


def write_opening(path: Path, salts: Mapping[str, str], starts: Mapping[str, RecipeStarts]) -> None:
    """Write an opening file. It keeps the seeds that it had, for the bundles that are already published.

    Raises TooLarge if the file could not be read again.
    """
    earlier = read_opening(path).starts if path.exists() else {}
    content = encode_document(Opening("quorate opening 2", dict(sorted(salts.items())), {**earlier, **starts}))
    if len(content) > DOCUMENT_BYTES_MAX:
        message = f"{path} has no room for the seeds of another version"
        raise TooLarge(message, field="bundle", fix="give the new bundle another name")
    replace_file(path, content)


def withhold(run: RecipeRun, salts: Mapping[str, str]) -> RecipeRun:
    """Return the run with a salted digest for each path in `salts`."""
    if not salts:
        return run
    if not isinstance(run.recipe.runtime, NativeRuntime):
        message = "a bundle in WebAssembly cannot withhold files, because it cannot withhold its seed"
        raise PolicyRefused(message, field="withhold", fix="omit --runtime")
    inputs = tuple(
        InputFile(one.path, _digest_salted(salts[one.path], run.files[one.path]), None) if one.path in salts else one
        for one in run.recipe.inputs
    )
    return replace(run, recipe=msgspec.structs.replace(run.recipe, inputs=inputs))


def withhold_seeds(run: RecipeRun, salts: Mapping[str, str]) -> tuple[RecipeRun, dict[str, RecipeStarts]]:
    """Return the run with only a salted digest of its seeds, and the entry for `Opening.starts`.

    With the seeds, readers could compute each salt, key or noise that the steps have drawn for the withheld data.
    The readings of the clock would show how long each part of that data took.
    """
    sha256 = _digest_starts(salts[SEEDS_PATH], run.starts)
    withheld = run.with_native_settings(seed=sha256, readings=b"", later_starts=(), withholds_seeds=True)
    return withheld, {sha256: run.starts}


def open_seeds(run: RecipeRun, opening: Opening) -> RecipeRun:
    """Return the run with the seeds that its bundle withholds, if any. Raises WrongKey if the opening lacks them."""
    runtime = run.recipe.runtime
    if not (isinstance(runtime, NativeRuntime) and runtime.settings.withholds_seeds):
        return run
    sha256 = runtime.settings.seed
    starts = opening.starts.get(sha256, ())
    has_first = starts and starts[0].seed and starts[0].clock_ms == run.recipe.clock_ms
    if not has_first or _digest_starts(opening.salts.get(SEEDS_PATH, ""), starts) != sha256:
        message = "nothing was run, because the opening file does not have the seeds of this version of the bundle"
        raise WrongKey(message, field="opening", fix="ask the author for the newest opening file of this bundle")
    return run.with_starts(starts)


def _digest_starts(salt: str, starts: RecipeStarts) -> str:
    return _digest_salted(salt, msgspec.json.encode(starts))


def move_stdout(result: Element) -> Element:
    """Return the result with its standard output moved into a file, which a bundle can then withhold."""
    files = ResultFiles({**list_contents(result.files), WITHHELD_STDOUT: result.written})
    return replace(result, written=b"", files=files)


def name_output(path: str) -> str:
    """Return the name of a result file as the user passes it to `--withhold` and `--disclose`."""
    return STDOUT if path == WITHHELD_STDOUT else name_of(path)


def describe_large_file(path: str, large_folder: Path) -> PolicyRefused:
    """Return the error for a large input that the user wants to withhold."""
    message = f"{printable(name_of(path))} is a large file, which cannot be withheld with a salt"
    fix = (
        f"omit --withhold for it, also in quorate.toml, and keep {large_folder} private; the zip then shows its name, "
        "size and SHA-256"
    )
    return PolicyRefused(message, field="withhold", fix=fix)


def require_withheld_file(file: InputFile, content: bytes, salts: Mapping[str, str]) -> None:
    """Raise WrongKey unless this is the file that the author had."""
    name = printable(name_of(file.path))
    if file.path not in salts:
        raise WrongKey(
            f"the opening file has no salt for {name}, so that withheld file cannot be checked against the bundle",
            field="opening",
            fix="ask the author for the opening file of this bundle",
        )
    if _digest_salted(salts[file.path], content) != file.sha256:
        unix = content.replace(b"\r\n", b"\n")
        if file.sha256 in (_digest_salted(salts[file.path], one) for one in (unix, unix.replace(b"\n", b"\r\n"))):
            message = f"nothing was run, because {name} has other line endings than the author's file"
            raise WrongKey(message, field="file", fix="copy it again without converting it")
        message = (
            f"nothing was run, because {name} is not the author's file, or the opening file belongs to another bundle"
        )
        raise WrongKey(message, field="file", fix="ask the author for both files again")


def require_no_secret_inputs(run: RecipeRun) -> None:
    """Raise PolicyRefused if the bundle would publish a key or a password, or would withhold code.

    This is for runs whose files have not passed `quorate.publishing.private_data.disclosure.require_consent`.
    """
    require_no_secret_settings(run)
    for path in list_public_inputs(run):
        name = printable(name_of(path))
        content = next(run.large[path].read_blocks(), b"") if path in run.large else run.files[path]
        if has_secret_name(path) or _has_private_key(content):
            message = f"{name} seems to contain a key or a password, and the bundle would publish it"
            raise PolicyRefused(
                message,
                field="bundle",
                fix=Fix("omit the file, or make the bundle with ", Options(withhold=[name_of(path)])),
            )
        _require_no_password_in_address(name, content)


def require_no_secret_settings(run: RecipeRun) -> None:
    """Raise PolicyRefused if code is withheld, or if variables or the standard input have a secret."""
    recipe = run.recipe
    for file in recipe.withheld:
        if is_never_withheld(file.path, run.files, run.files[file.path]):
            text = (
                f"{printable(name_of(file.path))} is code, which readers must be able to see, so the bundle cannot "
                "withhold it"
            )
            raise PolicyRefused(text, field="withhold", fix="withhold only data, also in quorate.toml")
    _require_no_password_in_address(_STDIN_NAME, run.stdin)
    for entry in recipe.variables:
        name = entry.partition("=")[0]
        _require_no_password_in_address(f"the variable {name}", entry.encode())
        if SECRET_NAME.fullmatch(name):
            text = f"the variable {printable(name)} seems to contain a secret, and the bundle would publish it"
            raise PolicyRefused(text, field="bundle", fix="omit the variable, or read the secret from a withheld file")


def list_public_inputs(run: RecipeRun) -> list[str]:
    return [file.path for file in run.recipe.inputs if not file.is_withheld and not file.path.startswith(PACKAGES)]


def _require_no_password_in_address(name: str, content: bytes) -> None:
    if has_password_in_address(content):
        message = f"{printable(name)} has a password in a URL, and the bundle would publish it"
        fix = "remove the password, or keep it in a data file and pass that to --withhold"
        raise PolicyRefused(message, field="bundle", fix=fix)


def require_no_copies(
    run: RecipeRun, stdout: bytes = b"", outputs: Mapping[str, bytes] = {}, withheld_outputs: Collection[str] = ()
) -> None:
    """Raise PolicyRefused if the bundle would contain a withheld input or output after all.

    `withheld_outputs` are paths among `outputs`. Only exact copies are found. A large file is found only by its digest
    here, and is searched by `require_no_copies_in_large_file`.
    """
    withheld = {file.path: run.files[file.path] for file in run.recipe.withheld}
    contents = list_contents(outputs)
    hidden = {path: contents.pop(path) for path in withheld_outputs if path in contents}
    if changed := min(withheld.keys() & contents.keys(), default=""):
        message = (
            f"the run has written to {printable(name_of(changed))}, so its outputs would publish it although it is "
            "withheld from the bundle"
        )
        raise PolicyRefused(message, field="withhold", fix="let the script work on a copy in /tmp")
    public = {name_of(path): content for path, content in run.files.items() if path not in withheld}
    public |= {f"the output {name_of(path)}": one for path, one in contents.items() if isinstance(one, bytes)}
    public |= {_STDIN_NAME: run.stdin, "the standard output": stdout}
    secrets = {one: path for path, one in chain(withheld.items(), hidden.items()) if one and isinstance(one, bytes)}
    for name, content in public.items() if secrets else ():
        if copy := _find_copy(content, secrets):
            raise _describe_copy(name, secrets[copy])
    if hidden:
        digests = {hash_content(one).hex(): path for path, one in hidden.items() if measure_content(one)}
        copies = {f"the output {name_of(path)}": hash_content(one).hex() for path, one in contents.items()}
        copies |= {name_of(file.path): file.sha256 for file in run.recipe.inputs if not file.is_withheld}
        for name, digest in copies.items():
            if digest in digests:
                raise _describe_copy(name, digests[digest])


def has_copy(contents: Iterable[bytes], withheld: Iterable[bytes]) -> bool:
    """Return whether one of the `contents` is or contains one of the `withheld` files."""
    secrets = dict.fromkeys(filter(None, withheld))
    return any(_find_copy(content, secrets) for content in contents)


def describe_leaks(run: RecipeRun, leaks: Mapping[str, Leak]) -> PolicyRefused:
    """Return the error for public files that repeat withheld data."""
    repeats = [
        f"{'the standard output' if name == STDOUT else name} repeats {leak.what}" for name, leak in leaks.items()
    ]
    sources = sorted({leak.source for leak in leaks.values()})
    message = f"{some(repeats, _NAMED_FILES_MAX)} of the withheld file{'s' if sources[1:] else ''} {some(sources)}"
    names = list(leaks)[:_NAMED_FILES_MAX]
    code = {name_of(path) for path, content in run.files.items() if is_code(path, content)}
    data = [name for name in names if name not in code and name != STDIN]
    ways = [Fix("add ", Options(withhold=data))] if data else []
    ways += [Fix("remove the rows from the code or the standard input")] if len(data) < len(names) else []
    fix = Fix(Fix.join(", and ", ways), "; if the rows may be public, add ", Options(disclose=names))
    return PolicyRefused(message, field="withhold", fix=fix)


def require_no_copies_in_large_file(run: RecipeRun, path: str, file: StampedFile) -> None:
    """Raise PolicyRefused if the large input or output `path` contains a withheld file."""
    secrets = {run.files[one.path]: one.path for one in run.recipe.withheld if run.files[one.path]}
    if not secrets:
        return
    # The windows overlap by the longest secret, and are long enough that no byte is searched more than twice.
    overlap_bytes = max(map(len, secrets))
    window = b""
    for block in file.read_blocks():
        window += block
        if len(window) >= 2 * overlap_bytes:
            if copy := _find_plain_copy(window, secrets):
                raise _describe_copy(name_of(path), secrets[copy])
            window = window[-overlap_bytes:]
    copy = _find_plain_copy(window, secrets) or _find_zipped_copy(file.place, secrets)
    if copy := copy or _find_copy(read_beginning(file.place), secrets):
        raise _describe_copy(name_of(path), secrets[copy])


def _describe_copy(name: str, withheld_path: str) -> PolicyRefused:
    message = printable(f"{name} contains the withheld file {name_of(withheld_path)}")
    fix = PRIVATE_STDIN if name == _STDIN_NAME else "withhold that too, or remove it from the run"
    return PolicyRefused(message, field="withhold", fix=fix)


def _find_copy(content: bytes, secrets: Collection[bytes]) -> bytes:
    """Return the secret that `content` is or contains, or b"". The content may be compressed, or be a zip."""
    if content in secrets or (content := unpack(content)) in secrets:
        return content
    if copy := _find_plain_copy(content, secrets):
        return copy
    return _find_zipped_copy(io.BytesIO(content), secrets) if content.startswith(ZIP_MAGIC) else b""


def _find_plain_copy(content: bytes, secrets: Collection[bytes]) -> bytes:
    searched = (secret for secret in islice(secrets, _SEARCHED_FILES_MAX) if len(secret) >= _SEARCHED_BYTES_MIN)
    return next((secret for secret in searched if secret in content), b"")


def _find_zipped_copy(source: Path | io.BytesIO, secrets: Collection[bytes]) -> bytes:
    with contextlib.suppress(zipfile.BadZipFile, ValueError, RuntimeError, OSError), zipfile.ZipFile(source) as archive:
        checksums = {(len(secret), zlib.crc32(secret)): secret for secret in secrets}
        members = ((info.file_size, info.CRC) for info in archive.infolist())
        return next((checksums[member] for member in members if member in checksums), b"")
    return b""


def _digest_salted(salt: str, content: bytes) -> str:
    return sha256_of(bytes.fromhex(salt), content)


def _has_private_key(content: bytes) -> bool:
    return len(content) in KEY_FILE_BYTES and bool(re.search(PRIVATE_KEY, content))
