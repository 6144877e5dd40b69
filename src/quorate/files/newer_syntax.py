"""Parses Python whose syntax is too new for this interpreter, but which the newer job runtimes can run.

The source is rewritten into older syntax with the same lines, imports and calls. The result is analysed, never run.
"""

from __future__ import annotations

import ast
import re

_STRING_START = r"""(?:\b(?P<prefix>[rRbBuUfFtT]{1,2}))?(?P<quote>'''|\"\"\"|'|")"""
_STATEMENT = re.compile(
    rf"#.*|{_STRING_START}|\b(?P<kind>def|class|type)[ \t]+(?!in\b)\w+[ \t]*(?=[\[=])"
    r"|\b(?P<lazy>lazy[ \t]+)(?=(?:import|from)[ \t])|\bexcept\*?[ \t]+(?P<errors>[\w.]+(?:[ \t]*,[ \t]*[\w.]+)+):"
)
_EXPRESSION = re.compile(rf"#.*|{_STRING_START}|!=|[][(){{}}:!]")
_FIELD = "_field_of_text_"  # a placeholder name for an expression of an f-string; `fill` puts the expression back
OLDEST = (3, 12)  # the lowest Python version that `needs` reports


class OlderText:
    """Rewrites Python source into older syntax.

    `text` is the result, and `needs` is the version of Python that the source requires. Raises SyntaxError.
    """

    def __init__(self, source: str) -> None:
        self.needs = OLDEST
        self._source = source
        self._fields: list[ast.expr] = []
        pieces = []
        at = 0
        while found := _STATEMENT.search(source, at):
            older, end = self._rewritten(found)
            pieces += [source[at : found.start()], older]
            at = end
        self.text = "".join(pieces) + source[at:]

    def fill(self, tree: ast.AST) -> None:
        """Put the original expressions back into the f-strings of `tree`, which was parsed from `text`."""
        for node in ast.walk(tree):
            if isinstance(node, ast.FormattedValue) and (name := getattr(node.value, "id", "")).startswith(_FIELD):
                node.value = self._fields[int(name.removeprefix(_FIELD))]

    def _rewritten(self, found: re.Match[str]) -> tuple[str, int]:
        """Return the older syntax for the construct that starts at `found`, and where it ends in the source."""
        if found["quote"]:
            return self._string(found)
        if found["lazy"]:
            self.needs = max(self.needs, (3, 15))
            return "", found.end()
        if found["errors"]:
            self.needs = max(self.needs, (3, 14))
            return found[0].replace(found["errors"] + ":", f"({found['errors']}):"), found.end()
        head = found[0].removeprefix("type").lstrip()
        if not found["kind"] or self._source[found.end()] != "[":
            return head, found.end()
        end = self._find_end(found.end() + 1, "]") + 1
        if "=" in self._source[found.end() : end]:
            self.needs = max(self.needs, (3, 13))
        return head + " \\\n" * self._source.count("\n", found.end(), end), end

    def _string(self, found: re.Match[str]) -> tuple[str, int]:
        prefix = (found["prefix"] or "").lower()
        quote = found["quote"]
        at = found.end()
        escapes = r"\\[^{}]" if "r" in prefix else r"\\N\{[^}]*\}|\\[^{}]"
        fields = r"|\{\{|\{" if {"f", "t"} & set(prefix) else ""
        marks = re.compile(rf"{escapes}|{quote}{fields}" + (r"|\n" if len(quote) == 1 else ""))
        if "t" in prefix:
            self.needs = max(self.needs, (3, 14))
        older = prefix.replace("t", "f") + quote
        while (mark := marks.search(self._source, at)) and mark[0] != "\n":
            older = older + self._source[at : mark.end()]
            at = mark.end()
            if mark[0] == quote:
                return older, at
            if mark[0] == "{":
                end = self._field(at)
                older += f"{_FIELD}{len(self._fields) - 1}}}" + "\\\n" * self._source.count("\n", at, end)
                at = end
        raise self._error("unterminated string literal", found.start())

    def _field(self, start: int) -> int:
        """Parse one field of an f-string, store its expression, and return where the field ends."""
        at = self._find_end(start, "}:!")
        try:
            inner = OlderText("(" + self._source[start:at].rstrip().rstrip("=,") + "\n,)")
            tree = ast.parse(inner.text, mode="eval")
        except SyntaxError as error:
            raise self._error(f"f-string: {error.msg}", start) from None
        inner.fill(tree)
        for node in ast.walk(tree):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):  # or `ast.unparse` would raise
                node.value = re.sub(r"[^\w .,:;/*=-]", " ", node.value)
        ast.increment_lineno(tree, self._source.count("\n", 0, start))
        while (mark := self._source[at : at + 1]) != "}":
            if not mark:
                raise self._error("f-string: expecting '}'", start)
            at = self._field(at + 1) if mark == "{" else at + 1
        self._fields.append(next(ast.iter_child_nodes(tree.body)))  # type: ignore[arg-type]
        return at + 1

    def _find_end(self, start: int, ends: str) -> int:
        """Return the position of the first of `ends` that is outside strings and nested brackets."""
        depth = 0
        at = start
        while found := _EXPRESSION.search(self._source, at):
            if not depth and found[0] in ends:
                return found.start()
            depth += (found[0] in "([{") - (found[0] in ")]}")
            at = self._string(found)[1] if found["quote"] else found.end()
        raise self._error(f"'{self._source[start - 1]}' was never closed", start)

    def _error(self, what: str, at: int) -> SyntaxError:
        return SyntaxError(what, ("", self._source.count("\n", 0, at) + 1, 1, ""))
