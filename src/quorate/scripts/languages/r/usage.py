"""Finds the packages that R code loads, and the sources from which it would install them.

This analysis only avoids failed jobs. Correctness does not depend on it, because a missing package stops the job.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from msgspec.structs import replace

from quorate.environments.conda.r_description import BASE_PACKAGES, SourceRequest, parse_remote
from quorate.model.text_encodings import plain_bytes
from quorate.scripts.languages.notebook_cells import NOTEBOOK_SUFFIX, read_cells, read_code
from quorate.scripts.languages.r import known_packages
from quorate.scripts.languages.r.markdown import Document, read_document
from quorate.scripts.languages.r.notebook import is_r_notebook, read_r_version
from quorate.scripts.languages.r.syntax import Call, Statement, Token, parse_statements

_STOPS_IF_MISSING = frozenset({"library", "loadNamespace"})
_TAKES_BARE_NAME = frozenset({"library", "require"})
_TAKES_MANY_NAMES = frozenset({"p_load", "shelf", "libraries"})
_LOADERS = frozenset(
    {*_STOPS_IF_MISSING, *_TAKES_BARE_NAME, *_TAKES_MANY_NAMES, "requireNamespace", "install.packages"}
    | {"groundhog.library", "pkg_install", "install_cran", "check_installed"}
)
_REMOTE_INSTALLER = re.compile(r"install_(github|gitlab|bitbucket|git)|p_(load|install)_gh")
_IN_SHELL = re.compile(r"""\b(?:library|require)\(\\?["']?([\w.]+)|(?<![\w.])([A-Za-z][\w.]*+):::?[\w.]++\(""")


class Use(NamedTuple):
    """One use of an R package. `place` is a file and a line. If `is_sure` is set, the job fails without the package."""

    package: str
    place: str
    is_sure: bool


class RUsage:
    """The packages that the R code of a job uses.

    `guesses` lists packages that the code may need without naming them. `wishes` maps a package to the source that the
    code installs it from, if it names a version or origin. `recorded_r` maps each notebook to the R version that saved
    it.
    """

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self.uses: list[Use] = []
        self.wishes: dict[str, SourceRequest] = {}
        self.needs_compilers = False
        self.recorded_r: dict[str, str] = {}
        texts = {path: plain_bytes(content).decode(errors="replace") for path, content in files.items()}
        code = self._parse_files(texts)
        statements = [statement for found in code.values() for statement in found]
        self._assignments: dict[str, list[Statement]] = {}
        for statement in statements:
            self._assignments.setdefault(statement.target, []).append(statement)
        self._assignments.pop("", None)
        self._own_loaders = {one.target for one in statements if _defines_function(one) and _loads_computed_names(one)}
        self._installs_versions = any("install_version" in _names_in(one) for one in statements)
        self._followed_names: set[str] = set()
        self._sure_names: set[str] = set()
        for path, found in code.items():
            for statement in found:
                self._read_statement(path, statement)
        self.uses = [use for use in self.uses if _is_package(use.package)]
        tokens = [token for statement in statements for token in statement.tokens]
        words = {token.text for token in tokens}
        words |= {"." + token.text.rpartition(".")[2] for token in tokens if token.kind == "string"}
        self.guesses = known_packages.packages_on_demand(words)

    def _parse_files(self, texts: Mapping[str, str]) -> dict[str, list[Statement]]:
        """Return the R statements of each file.

        The first file is a step. The others may never run, because a file is sent even if only a comment mentions it.
        """
        code: dict[str, list[Statement]] = {}
        mentioned = ""
        for path, text in texts.items():
            name = PurePosixPath(path).name
            is_sure = name not in mentioned or _is_surely_started(name, code)
            if path.lower().endswith((".rmd", ".qmd")):
                document = read_document(text, is_sure)
                self._read_document(path, document, is_sure, is_step=name not in mentioned)
                code[path] = document.statements()
            elif path.lower().endswith(NOTEBOOK_SUFFIX) and is_r_notebook(text.encode()):
                code |= self._read_notebook(path, text.encode())
                mentioned += read_code(text.encode()).decode()
                continue
            elif _is_r_script(path, text):
                code[path] = parse_statements(text, is_sure=is_sure)
            else:
                commands = re.sub(r"(?m)^[ \t]*#.*", "", text)
                self.uses += (Use(first or second, path, False) for first, second in _IN_SHELL.findall(commands))
            mentioned += text
        return code

    def _read_notebook(self, path: str, content: bytes) -> dict[str, list[Statement]]:
        """Return the statements of each cell, keyed by the cell's label in messages."""
        self.uses.append(Use("IRkernel", path, True))
        if version := read_r_version(content):
            self.recorded_r[path] = version
        cells = read_cells(content)
        return {f"{path}, cell {cell.number}": parse_statements(cell.code, is_sure=cell.is_sure) for cell in cells}

    def _read_document(self, path: str, document: Document, is_sure: bool, is_step: bool) -> None:
        """Record the packages that an R Markdown document's output format and chunks need.

        The format's package is sure only if the document is a step, because a calling program can pick another format.
        """
        self.uses.append(Use("rmarkdown", path, is_sure))
        package, separator, _ = document.output_format.partition("::")
        if separator:
            self.uses.append(Use(package, path, is_step))
        for chunk in document.chunks:
            place = f"{path}:{chunk.line - 1}"
            if chunk.is_cached:  # knitr needs codetools to find the variables of a cached chunk
                self.uses.append(Use("codetools", place, False))
            if chunk.engine == "python":
                self.uses.append(Use("reticulate", place, False))
            elif chunk.engine in known_packages.COMPILED_ENGINES:
                self.needs_compilers = True
                self.uses += [Use(name, place, False) for name in known_packages.COMPILED_ENGINES[chunk.engine].split()]

    def _read_statement(self, path: str, statement: Statement) -> None:
        for token, following in zip(statement.tokens, statement.tokens[1:], strict=False):
            if following.is_sign("::", ":::"):
                self.uses.append(Use(token.text, f"{path}:{token.line}", token.is_sure))
        names = _names_in(statement)
        vector_items = _vector_items(statement)  # consumed by the first Bioconductor installer call
        is_template = "substitute" in names  # a bare name may then be a placeholder
        for call in statement.calls:
            place = f"{path}:{call.function.line}"
            is_sure = call.function.is_sure and call.function.text in _STOPS_IF_MISSING
            self.uses += (Use(name, place, is_sure) for name in _stated_packages(call) if not is_template or is_sure)
            self._read_installer(place, call, names, vector_items)
            self.needs_compilers |= call.function.text in known_packages.COMPILING_FUNCTIONS - self._assignments.keys()
        if _loads_computed_names(statement) or names & self._own_loaders or (is_template and names & _LOADERS):
            self.uses += self._computed_packages(path, statement)

    def _read_installer(self, place: str, call: Call, words: set[str], vector_items: Iterator[str]) -> None:
        function = call.function.text
        strings = [tokens[0].text for _, tokens in call.arguments if _is_string(tokens)]
        if function == "install_version" and strings[1:] and re.fullmatch(r"\d[\d.-]*", strings[1]):
            self.uses.append(Use(strings[0], place, False))
            self.wishes[strings[0]] = SourceRequest(strings[0], version=strings[1])
        elif function == "biocLite" or (function == "install" and "BiocManager" in words):
            self.uses += (Use(name, place, False) for name in [*strings[:1], *vector_items])
        elif _REMOTE_INSTALLER.fullmatch(function) and strings:
            repository, *others = [*filter(None, [call.value_of("repo")]), *call.positional] or [[]]
            parts = {"": repository, ":": call.value_of("subdir"), "@": call.value_of("ref") or next(iter(others), [])}
            if not all(_is_string(tokens) for tokens in parts.values() if tokens):
                return  # the source is computed, and the job fails if it reaches this call
            text = "".join(sign + tokens[0].text for sign, tokens in parts.items() if tokens)
            spec = parse_remote(text, "github" if function.endswith("gh") else function.removeprefix("install_"))
            # A conditional call, or one that installs only missing packages, also accepts conda-forge's release.
            self.wishes[spec.package] = replace(spec, is_binding=call.function.is_sure and function != "p_load_gh")
            self.uses.append(Use(spec.package, place, False))

    def _computed_packages(self, path: str, statement: Statement) -> Iterator[Use]:
        """Yield the packages of a statement that loads computed names, by tracing its variables to string literals.

        An example is `lapply(packages, library, character.only = TRUE)`.
        """
        place = f"{path}:{statement.tokens[0].line}"
        is_plain = all(token.is_sure for token in statement.tokens) and "library" in _names_in(statement)
        for call in statement.calls:
            if call.function.text in self._own_loaders:
                yield from (Use(tokens[0].text, place, False) for tokens in call.positional if _is_string(tokens))
        own_names = _names_in(statement)
        # Trace each variable once per job, and once more when its packages are first found to be surely loaded.
        newly_sure = {name for name in own_names - self._sure_names if is_plain and self._is_literal(name)}
        self._sure_names |= newly_sure
        self._followed_names -= newly_sure
        pending = [statement]
        while pending:
            current = pending.pop()
            is_sure = is_plain and current.target in own_names and self._is_literal(current.target)
            yield from (Use(name, place, is_sure) for name in _vector_items(current))
            for name, version in _named_versions(current):
                yield Use(name, place, False)
                if self._installs_versions:  # without install_version, the numbers may be lower bounds
                    self.wishes.setdefault(name, SourceRequest(name, version=version))
            names = _names_in(current) - self._followed_names
            self._followed_names |= names
            pending += (
                one for name in sorted(names) for one in self._assignments.get(name, ()) if _is_list_of_names(one)
            )

    def _is_literal(self, name: str) -> bool:
        assignments = self._assignments.get(name, ())
        return len(assignments) == 1 and len(assignments[0].calls) == 1


def _is_r_script(path: str, text: str) -> bool:
    """Return whether the file is R code, and not a shell script or a Makefile that passes code to Rscript."""
    suffix = PurePosixPath(path).suffix.lower()
    first_line = text.partition("\n")[0]
    if first_line.startswith("#!"):
        return suffix == ".r" or "Rscript" in first_line
    return suffix == ".r" or (suffix not in (".sh", ".bash", ".mk") and "Rscript" not in text)


def _is_surely_started(name: str, code: Mapping[str, Sequence[Statement]]) -> bool:
    tokens = (token for statements in code.values() for statement in statements for token in statement.tokens)
    return any(token.is_sure and token.kind == "string" and token.text.endswith(name) for token in tokens)


def _stated_packages(call: Call) -> Iterator[str]:
    function = call.function.text
    is_computed = any(token.text in ("T", "TRUE") for token in call.value_of("character.only"))
    takes_names = function in (_TAKES_BARE_NAME | _TAKES_MANY_NAMES) and not is_computed
    values = [call.value_of("package"), call.value_of("pkgs")] if function in _LOADERS else []
    if function in _LOADERS:
        values += call.positional if function in _TAKES_MANY_NAMES else call.positional[:1]
    elif function in ("data", "system.file"):
        values.append(call.value_of("package"))
    yield from (tokens[0].text for tokens in values if _is_string(tokens) or (takes_names and len(tokens) == 1))


def _loads_computed_names(statement: Statement) -> bool:
    calls = [call for call in statement.calls if call.function.text in _LOADERS]
    if any(call.value_of("char") or not any(_stated_packages(call)) for call in calls):
        return True
    appliers = (call for call in statement.calls if re.fullmatch(r"[lsvm]apply|[Mm]ap\w*|walk", call.function.text))
    return any(tokens[-1].text in _LOADERS for call in appliers for _, tokens in call.arguments if tokens)


def _vector_items(statement: Statement) -> Iterator[str]:
    for call in statement.calls:
        if call.function.text in ("c", "list"):
            yield from (tokens[0].text for _, tokens in call.arguments if _is_string(tokens))


def _named_versions(statement: Statement) -> Iterator[tuple[str, str]]:
    """Yield the entries of a vector such as `c(ggplot2 = "2.2.1")`."""
    for call in statement.calls:
        for name, tokens in call.arguments if call.function.text in ("c", "list") else ():
            if name and _is_string(tokens) and re.fullmatch(r"\d+([.-]\d+)+", tokens[0].text):
                yield name, tokens[0].text


def _is_list_of_names(statement: Statement) -> bool:
    """Return whether the statement only builds or filters a vector. Other statements are not traced for names."""
    harmless = ("c", "list", "unique", "sort", "setdiff", "union", "append", "rownames", "installed.packages")
    return not _defines_function(statement) and all(call.function.text in harmless for call in statement.calls)


def _defines_function(statement: Statement) -> bool:
    return bool(statement.target) and any(token.text in ("function", "\\") for token in statement.tokens[2:3])


def _names_in(statement: Statement) -> set[str]:
    return {token.text for token in statement.tokens if token.kind == "name"}


def _is_string(tokens: Sequence[Token]) -> bool:
    return len(tokens) == 1 and tokens[0].kind == "string"


def _is_package(name: str) -> bool:
    return bool(known_packages.PACKAGE_NAME.fullmatch(name)) and name not in BASE_PACKAGES
