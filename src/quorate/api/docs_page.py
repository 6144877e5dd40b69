"""The /docs page, from the API's description, whose `verbs` are the endpoints. It has no scripts, and loads nothing."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from functools import cache
from hashlib import sha256
from html import escape
from itertools import groupby
from typing import Any

from starlette.responses import HTMLResponse, Response

from quorate.access.caller import Scope
from quorate.api import runs_description
from quorate.api.description import api_description
from quorate.api.openapi import INFO
from quorate.model.serialization.json_form import is_wide

STYLE = """
:root{color-scheme:light dark}
body{font:16px/1.5 system-ui,sans-serif;max-width:56rem;margin:2rem auto;padding:0 1rem;overflow-wrap:anywhere}
code,pre{font:.9em ui-monospace,monospace}pre{white-space:pre-wrap;padding:.8rem;background:#8882;border-radius:6px}
h2{margin-top:2.5rem}h3{font-size:1.05rem;margin:1rem 0 0}p{margin:.4rem 0}nav a{margin-right:.6rem;line-height:2}
section{border-top:1px solid #8885;padding-bottom:.6rem}:target{background:#8881}
dl{display:grid;grid-template-columns:minmax(8rem,1fr) 3fr;gap:.2rem 1rem;margin:.5rem 0}dd{margin:0}
"""
POLICY = f"default-src 'none'; style-src 'sha256-{b64encode(sha256(STYLE.encode()).digest()).decode()}'"
EXAMPLE = """quorate token new mine --scope jobs:read
curl -H "Authorization: Bearer $TOKEN" 'http://127.0.0.1:7070/v1/jobs?state=running'"""
BODIES = {
    "bytes": "bytes",
    "text": "plain text",
    "status": "no body; 404 means no",
    "json": "{} as JSON",
    "value": "{} as CBOR or JSON",
    "events": "server-sent events of {}",
}


@cache
def page() -> Response:
    described = api_description()
    subjects = groupby(
        described["verbs"].values(), lambda endpoint: (endpoint["path"].split("/")[2:] or ["monitoring"])[0]
    )
    parts = {"scripts": _scripts()}
    parts |= {subject: "".join(map(_endpoint, endpoints)) for subject, endpoints in subjects}
    parts["types"] = "".join(_type(*item) for item in sorted((described["views"] | described["types"]).items()))
    parts["errors"] = _terms({title: f"status {row['status']}" for title, row in described["problems"].items()})
    links = " ".join(f'<a href="#{name}">{name}</a>' for name in parts)
    chapters = "".join(f'<h2 id="{name}">{name.capitalize()}</h2>{text}' for name, text in parts.items())
    text = f"""<!doctype html><html lang="en"><meta charset="utf-8"><title>Quorate API</title>
<meta name="viewport" content="width=device-width,initial-scale=1"><style>{STYLE}</style>
<main><h1>Quorate API</h1><p>{INFO["summary"]}</p><pre>{escape(EXAMPLE)}</pre>
<p>{_prose(INFO["description"])} An error is a <a href="#Problem">Problem</a>.
Programs read all this in <a href="/openapi.json">/openapi.json</a>.</p><nav>{links}</nav>{chapters}</main></html>"""
    return HTMLResponse(text, headers={"Content-Security-Policy": POLICY})


def _scripts() -> str:
    sections = [f"<p>{_prose(runs_description.SERVED_BY)} It prints the key.</p>"]
    for route in runs_description.ROUTES.values():
        fields = runs_description.FIELDS if route.path == runs_description.RUNS else {}
        terms = _terms({name: _prose(about) for name, about in fields.items()})
        head = f"<h3><code>{route.method} {route.path}</code></h3><p>{_prose(route.about)}</p>"
        sections.append(f"<section>{head}<pre>{escape(route.curl)}</pre>{terms}</section>")
    return "".join(sections)


def _endpoint(endpoint: dict[str, Any]) -> str:
    terms = {name: _field(form) for name, form in endpoint["parameters"].items()}
    terms |= {"→ body": _body(endpoint["takes"])} if endpoint["takes"] else {}
    terms[f"← {endpoint['status']}"] = _body(endpoint["gives"])
    about = _prose(f"{endpoint['about']} {Scope(endpoint['scope']).sentence}")
    return (
        f"<section><h3><code>{endpoint['method']} {endpoint['path']}</code></h3><p>{about}</p>{_terms(terms)}</section>"
    )


def _type(name: str, entry: dict[str, Any]) -> str:
    terms = _terms({field: _field(form) for field, form in entry["fields"].items()})
    about = _prose(f"{entry['about']} {entry.get('rules', '')}")
    return f'<section id="{name}"><h3>{name}</h3><p>{about}</p>{terms}</section>'


def _body(body: dict[str, Any] | None) -> str:
    return BODIES[body["as"]].format("of" in body and _shape(body["of"])) if body else "no body"


def _field(form: dict[str, Any]) -> str:
    default = f", default `{json.dumps(form['default'])}`" if "default" in form else ""
    return _shape(form) + _prose(default + (f". {form['about']}" if "about" in form else ""))


def _shape(form: dict[str, Any]) -> str:
    match form["form"]:
        case "map":
            return f'<a href="#{form["type"]}">{form["type"]}</a>'
        case "integer":
            low, high = int(form["least"]), int(form["most"])
            return "integer as a string" if is_wide(low, high) else f"number from {low:,} to {high:,}"
        case "bytes":
            return f"{form['length_min']} bytes" if form["length_min"] == form["length_max"] else "bytes"
        case "list" | "table":
            return f"{form['form']} of {_shape(form['of'])}"
        case "tuple":
            return f"[{', '.join(map(_shape, form['items']))}]"
        case "optional":
            return f"{_shape(form['of'])}, or null"
        case "word":
            return escape(" | ".join(map(json.dumps, form["words"])))
    return str(form["form"])


def _terms(terms: dict[str, str]) -> str:
    return f"<dl>{''.join(f'<dt><code>{name}</code></dt><dd>{text}</dd>' for name, text in terms.items())}</dl>"


def _prose(text: str) -> str:
    return re.sub("`(.*?)`", r"<code>\1</code>", escape(text))
