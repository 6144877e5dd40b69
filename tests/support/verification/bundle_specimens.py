"""Good, repacked and damaged bundles with the verdict that every reader must give. Nothing is run to make them.

They are derived from the frozen examples in `tests/vectors/bundles/`, which hold the run of `examples/study/`.
`voted-large` holds a job that read `LARGE_FILES` as a data set, and wrote 65 MiB of zeros into `zeros.bin`."""

import base64
import hashlib
import io
import json
import stat
import struct
import unicodedata
import warnings
import zipfile
import zlib
from functools import cache, partial
from typing import NamedTuple

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support.repository import ROOT

from quorate.bundle.format import RECEIPTS, SIGNATURES, RunOutcome, name_by_content, sha256_of
from quorate.bundle.signatures import Signing, did_of_key, sign_outcome
from quorate.bundle.ssh_signatures import fingerprint_of
from quorate.bundle.wasm_starter import split_starter
from quorate.execute.runtimes.published import runtime_named
from quorate.scripts.languages.python.starter import Start, starter_file
from quorate.texts.in_toto import STATEMENT_TYPE
from quorate.texts.signed import SignedText, TextSignature

FROZEN = ROOT / "tests" / "vectors" / "bundles"
AUTHOR = "did:key:z6MknEMvWxHHmHjcn5BVJMfMmfFdQJ1qAfrQFvSo7vejs9V8"
READER = "did:key:z6MkeXRyQaYHZNSzUivtZHTBcxxoSyhZ3qVXEpRkQWy9HxqL"
NETWORK = "b37e9bc7e2ed18e37fad0f3696043604f3d99a946549985cc53d633c53deccec"
LARGE_NETWORK = "94d69a54ad0505f16dab2f49e0bd2a14fc79862d82e7b99ecdbf56d83dbe7ebb"
LARGE_FILES = {"tables/a.bin": b"a" * (4 * 2**20 + 5), "tables/b.csv": b"1,2\n"}
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
STRANGER = did_of_key(KEY)
SIGNING = Signing(KEY, "made", "2026-12-30T08:00:00Z", "intel", "0.4.0")


class Specimen(NamedTuple):
    """`outcome` is a verdict, or `OtherVersion`. Python's line about the bundle contains `said`."""

    data: bytes
    outcome: str
    said: str = ""
    signers: tuple = ()
    network: str = ""


def files_of(name):
    with zipfile.ZipFile(FROZEN / f"{name}.zip") as archive:
        return {member: archive.read(member) for member in archive.namelist()}


def packed(entries, method=zipfile.ZIP_DEFLATED, modes=None, stream=None):
    """`entries` is a dict, or pairs in which a name may occur twice."""
    buffer = stream or io.BytesIO()
    with warnings.catch_warnings(action="ignore"), zipfile.ZipFile(buffer, "w") as archive:
        for name, content in entries.items() if isinstance(entries, dict) else entries:
            info = zipfile.ZipInfo(name)
            info.external_attr = (modes or {}).get(name, 0) << 16
            archive.writestr(info, content, method)
    return buffer.getvalue()


class Unseekable(io.BytesIO):
    """With such a file, zipfile writes data descriptors, as macOS does."""

    def seek(self, *arguments):
        raise OSError


def without(files, prefix):
    return {name: content for name, content in files.items() if not name.startswith(prefix)}


def with_evidence(files, folder, data):
    return files | {name_by_content(folder, data): data}


def signature_of(files, action="made", outcome=None):
    stored = "" if outcome else sha256_of(files["outcome.json"])
    listed = msgspec.json.decode(outcome or files["outcome.json"], type=RunOutcome)
    return sign_outcome(sha256_of(files["recipe.json"]), listed, SIGNING._replace(action=action), stored)


def describe(files, prefix):
    names = sorted(name for name in files if name.startswith(prefix))
    return [{"path": name[len(prefix) :], **content_of(files[name])} for name in names]


def content_of(data):
    return {"sha256": sha256_of(data), "size_bytes": len(data)}


def forged(files, changes=None, edit=lambda recipe: None):
    """What an author can do: change any file or setting, list the files anew, and sign. Receipts stay."""
    files = without(files, SIGNATURES) | (changes or {})
    files = {name: content for name, content in files.items() if content is not None}
    recipe, outcome = json.loads(files["recipe.json"]), json.loads(files["outcome.json"])
    recipe |= {"inputs": describe(files, "in/"), "stdin": content_of(files.get("stdin", b""))}
    outcome |= {"files": describe(files, "out/"), "stdout": content_of(files["stdout"])}
    edit(recipe)
    files |= {"recipe.json": json.dumps(recipe).encode(), "outcome.json": json.dumps(outcome).encode()}
    return with_evidence(files, SIGNATURES, signature_of(files))


def relisted(files, path, **changes):
    """Change the entry of `path` in the recipe or the outcome, and sign anew. A large file leaves the zip."""
    recipe, outcome = json.loads(files["recipe.json"]), json.loads(files["outcome.json"])
    next(entry for entry in (*recipe["inputs"], *outcome["files"]) if entry["path"] == path).update(changes)
    gone = (f"in/{path}", f"out/{path}") if changes.get("beside") else ()
    files = {name: content for name, content in without(files, SIGNATURES).items() if name not in gone}
    files |= {"recipe.json": json.dumps(recipe).encode(), "outcome.json": json.dumps(outcome).encode()}
    return with_evidence(files, SIGNATURES, signature_of(files))


def setting(**changes):
    return lambda recipe: recipe["runtime"]["settings"].update(changes)


def with_wheel(files, members):
    wheel = packed(members)
    listed = {"file_name": "own-1-py3-none-any.whl", **content_of(wheel), "carried": True}
    changes = {f"wheels/{listed['file_name']}": wheel}
    return forged(files, changes, lambda recipe: recipe["runtime"].update(wheels=[listed]))


def in_webassembly(files, **changes):
    place = {"folder": "/tmp/study", "home": "/tmp/author", "empty": [], "environment": {}}
    starter, settings = split_starter(starter_file(Start("study.py", ("",)), place, {}, ()).content)
    program = runtime_named("python-small").program.digest.hex()
    runtime = {"kind": "webassembly", "program": program, "starter": starter, "settings": settings}
    runtime |= {name: change(runtime[name]) for name, change in changes.items()}
    return forged(files, edit=lambda recipe: recipe.update(runtime=runtime))


def with_edited(files, folder, edit):
    """Change the first signature or receipt, and give it the name of its new content."""
    name = next(name for name in files if name.startswith(folder))
    value = json.loads(files[name])
    edit(value)
    return with_evidence(without(files, name), folder, json.dumps(value).encode())


def flip_base64(holder, key, place=0):
    data = bytearray(base64.b64decode(holder[key]))
    data[place] ^= 1
    holder[key] = base64.b64encode(data).decode()


def without_utf8_flags(data):
    data = bytearray(data)
    for magic, offset in ((b"PK\x03\x04", 7), (b"PK\x01\x02", 9)):
        place = -1
        while (place := data.find(magic, place + 1)) >= 0:
            data[place + offset] &= ~0x08
    return bytes(data)


def patched_directory(data, name, offset, value):
    """Overwrite a field of the entry `name` in the central directory."""
    place = data.rindex(name.encode()) - 46 + offset
    return data[:place] + value + data[place + len(value) :]


def with_longer_stream(files, name, more=b"FORGED,999\n"):
    """Both headers state the size and the checksum of the real file, but its stream goes on."""
    data = packed(files | {name: files[name] + more})
    checksum, size = struct.pack("<I", zlib.crc32(files[name])), struct.pack("<I", len(files[name]))
    data = patched_directory(patched_directory(data, name, 16, checksum), name, 24, size)
    local = data.index(name.encode()) - 30
    return data[: local + 14] + checksum + data[local + 18 : local + 22] + size + data[local + 26 :]


def with_statement(files, payload_type=STATEMENT_TYPE, **changes):
    """Add a correctly signed envelope with another statement."""
    statement = json.loads(base64.b64decode(json.loads(signature_of(files))["payload"])) | changes
    text = SignedText(payload_type, json.dumps(statement).encode())
    envelope = text.with_signature(TextSignature(STRANGER, KEY.sign(text.signed_bytes())))
    return with_evidence(files, SIGNATURES, envelope.to_bytes())


def with_signatures(files, count):
    signature = signature_of(files)
    for spaces in range(count):
        files = with_evidence(
            without(files, SIGNATURES) if not spaces else files, SIGNATURES, signature + b" " * spaces
        )
    return files


def step(**changes):
    return lambda recipe: recipe["runtime"]["settings"]["steps"][0].update(changes)


def good_specimens():
    signed, voted, public = files_of("signed"), files_of("voted"), files_of("voted-public")
    other = json.dumps(json.loads(signed["outcome.json"]) | {"files": []}).encode()
    dissent = packed(with_evidence(signed, SIGNATURES, signature_of(signed, "reran", other)))
    return {
        "unnamed signer": Specimen(packed(signed), "unauthenticated"),
        "two named signers": Specimen(packed(signed), "valid", signers=(AUTHOR, READER)),
        "named signer absent": Specimen(packed(signed), "invalid", "has not signed", (AUTHOR, STRANGER)),
        "named network absent": Specimen(packed(signed), "invalid", "no receipt of this", network=NETWORK),
        "withheld": Specimen(packed(files_of("withheld")), "valid", signers=(AUTHOR,)),
        "voted": Specimen(packed(voted), "valid", network=NETWORK),
        "voted in public": Specimen(packed(public), "valid", network=NETWORK),
        "voted, unpinned": Specimen(packed(voted), "unauthenticated"),
        "voted, unsigned": Specimen(packed(without(voted, SIGNATURES)), "valid", network=NETWORK),
        "voted, signed anew": Specimen(packed(forged(voted)), "valid", network=NETWORK),
        "voted elsewhere": Specimen(packed(voted), "invalid", "no receipt of this", network="0" * 64),
        "dissent of a stranger": Specimen(dissent, "valid", "ANOTHER RESULT", (AUTHOR,)),
        "dissent of a named signer": Specimen(dissent, "invalid", "another result", (STRANGER,)),
        "carried wheel": Specimen(packed(with_wheel(signed, {"own.py": b""})), "valid", signers=(STRANGER,)),
        "64 signatures": Specimen(packed(with_signatures(signed, 64)), "valid", signers=(STRANGER,)),
        "standard input": Specimen(packed(forged(signed, {"stdin": b"7\n"})), "valid", signers=(STRANGER,)),
        "webassembly": Specimen(packed(in_webassembly(signed)), "valid", signers=(STRANGER,)),
        "unknown edition": Specimen(
            packed(forged(signed, edit=lambda recipe: recipe["runtime"].update(edition="environment " + "0" * 16))),
            "unauthenticated",
        ),
    }


def repacked_specimens():
    files = forged(files_of("signed"), {"in/data/größe.csv": b"1\n"})
    finder = {"study/": b"", "study/.DS_Store": b"x", "__MACOSX/study/._recipe.json": b"x", "study/in/._a": b"x"}
    finder |= {unicodedata.normalize("NFD", f"study/{name}"): content for name, content in files.items()}
    explorer = {name.replace("/", "\\"): content for name, content in files.items()} | {"out\\Thumbs.db": b"x"}
    zips = {
        "by Finder": without_utf8_flags(packed(finder, stream=Unseekable())),
        "by PowerShell": packed(explorer | {"in\\": b""}),
        "stored": packed(files, zipfile.ZIP_STORED),
        "without .gitattributes": packed(without(files, ".gitattributes")),
    }
    return {f"repacked {how}": Specimen(data, "valid", signers=(STRANGER,)) for how, data in zips.items()}


def changed_file_specimens():
    cases = {}
    files = with_wheel(forged(files_of("signed"), {"stdin": b"7\n"}), {"own.py": b""})
    for name, content in files.items():
        label = name.partition("/")[0] if name.startswith(SIGNATURES) else name
        cases[f"changed {label}"] = (packed(files | {name: content + b" "}), "")
        cases[f"doubled {label}"] = (packed([*files.items(), (name, content)]), "twice")
        if name != ".gitattributes":
            cases[f"missing {label}"] = (packed({other: it for other, it in files.items() if other != name}), "")
    for name in ("README", "in/extra.py", "out/extra.csv", "wheels/x.whl", "signatures/x.json", "receipts/x.json"):
        cases[f"added {name}"] = (packed(files | {name: b"{}"}), "added")
    for name in ("recipe.json", "in/visits.csv"):
        converted = files[name].replace(b"\n", b"\r\n") + b"\r\n" * (name == "recipe.json")
        cases[f"line endings of {name}"] = (packed(files | {name: converted}), "line endings")
    same_size = files["out/table.csv"].replace(b"age", b"Age")
    cases["one changed byte"] = (packed(files | {"out/table.csv": same_size}), "out/table.csv: the file was changed")
    pointer = b"version https://git-lfs.github.com/spec/v1\n"
    cases["Git LFS"] = (packed(files | {"in/visits.csv": pointer}), "Git LFS")
    cases["withheld file added"] = (packed(files_of("withheld") | {"in/visits.csv": b""}), "added")
    return cases


def damaged_zip_specimens():
    files = files_of("signed")
    data = packed(files)
    return {
        "path that goes up": (packed(files | {"../x": b""}), "lead out"),
        "absolute path": (packed(files | {"/x": b""}), "lead out"),
        "path that goes up on Windows": (packed(files | {"in\\..\\..\\x": b""}), "lead out"),
        "doubled with a backslash": (packed(files | {"in\\study.py": b""}), "twice"),
        "link": (packed(files, modes={"in/study.py": stat.S_IFLNK}), "link"),
        "bzip2": (packed(files, zipfile.ZIP_BZIP2), "unknown way"),
        "encrypted": (patched_directory(data, "in/study.py", 8, b"\1\0"), "encrypted"),
        "bomb": (patched_directory(data, "in/study.py", 24, struct.pack("<I", 4 * 10**9)), "unpacks to"),
        "overlap": (patched_directory(data, "in/visits.csv", 42, bytes(4)), ""),
        "hidden entry": (packed({"in/study.py": b"evil"}).partition(b"PK\x01\x02")[0] + data, "belong to no file"),
        "bytes after the stated size": (with_longer_stream(files, "out/table.csv"), "is damaged"),
        "other size in the local header": (data[:22] + b"\1" + data[23:], "damaged header"),
        "cut off": (data[:-40], "not a complete zip"),
    }


def forged_specimens():
    signed = files_of("signed")
    outcome = json.loads(signed["outcome.json"])
    failed = without(signed, SIGNATURES) | {"outcome.json": json.dumps(outcome | {"exit_code": 1}).encode()}
    fewer = json.dumps(outcome | {"files": []}).encode()
    other_subjects = sign_outcome(
        sha256_of(signed["recipe.json"]),
        msgspec.json.decode(fewer, type=RunOutcome),
        Signing(KEY, "reran", "2026-12-30T08:00:00Z", "", ""),
        sha256_of(signed["outcome.json"]),
    )
    foreign = signature_of(forged(signed, {"stdin": b"x"}))
    notebook = {"in/a.ipynb": b"{}", "in/.packages/simplegeneric.py": b"print(42)"}

    def withhold_rules(recipe):
        step(kind="make", path="", arguments=["--file=./rules.txt"])(recipe)
        recipe["inputs"].insert(0, hidden | {"path": "rules.txt"})

    hidden = {"path": "study.py", "sha256": "0" * 64, "size_bytes": None}
    cases = {
        "bad signature": (
            with_edited(signed, SIGNATURES, lambda it: flip_base64(it["signatures"][0], "sig")),
            "signat",
        ),
        "changed statement": (with_edited(signed, SIGNATURES, lambda it: flip_base64(it, "payload", 60)), "signat"),
        "no signature inside": (with_edited(signed, SIGNATURES, lambda it: it.update(signatures=[])), "one signat"),
        "signature of another recipe": (with_evidence(signed, SIGNATURES, foreign), "another recipe"),
        "made with another outcome": (
            with_evidence(signed, SIGNATURES, signature_of(signed, "made", fewer)),
            "outcome",
        ),
        "other subjects": (with_evidence(signed, SIGNATURES, other_subjects), "other files"),
        "failed run": (with_evidence(failed, SIGNATURES, signature_of(failed)), "did not succeed"),
        "unknown field": (forged(signed, edit=lambda recipe: recipe.update(starter="x")), "unknown key"),
        "unsorted inputs": (forged(signed, edit=lambda recipe: recipe["inputs"].reverse()), "out of order"),
        "control character": (forged(signed, {"out/a\x1bb": b""}), "control character"),
        "withheld script": (
            forged(signed, {"in/study.py": None}, lambda recipe: recipe["inputs"].insert(0, hidden)),
            "is code",
        ),
        "65 signatures": (with_signatures(signed, 65), "has 65 files"),
        "other payload type": (with_statement(signed, "text/plain"), "not an in-toto"),
        "other predicate": (with_statement(signed, predicateType="urn:other"), "not a statement about a run"),
        "too many values": (signed | {"recipe.json": b"[" + b"0," * 10**6 + b"0]"}, "too many values"),
        "too large a recipe": (signed | {"recipe.json": signed["recipe.json"] + b" " * 2**24}, "too large"),
        "Python run by a shell": (forged(signed, edit=step(kind="shell")), "does not suggest"),
        "folder named like a .pth file": (forged(signed, {"in/.packages/x.pth/a": b""}), "x.pth"),
        "other module of IPython": (forged(signed, notebook, step(kind="notebook", path="a.ipynb")), "simplegeneric"),
        "withheld Makefile": (forged(signed, edit=withhold_rules), "is withheld"),
        "own starter": (forged(signed, {"in/.packages/start.py": b""}), "start.py"),
        "bytecode": (forged(signed, {"in/csv.pyc": b""}), "csv.pyc"),
        "sitecustomize": (forged(signed, {"in/sitecustomize.py": b""}), "sitecustomize"),
        "unannounced profile": (forged(signed, {"in/.Rprofile": b"q()"}), ".Rprofile"),
        "preload": (forged(signed, edit=lambda recipe: recipe.update(variables=["LD_PRELOAD=x"])), "LD_PRELOAD"),
        "file in /etc": (forged(signed, {"in/.outside/2/etc/ld.so.preload": b""}), "/etc/"),
        "wheel with .pth": (with_wheel(signed, {"own.pth": b"import os"}), "own.pth"),
        "code in the settings": (in_webassembly(signed, settings=lambda text: f"print(1) or {text}"), "recipe.json"),
    }
    return {name: (packed(files), said) for name, (files, said) in cases.items()}


def forged_vote_specimens():
    """The author signs each of them anew, so only the receipt can tell."""
    wheel = {"file_name": "six-1-py3-none-any.whl", "sha256": "0" * 64, "size_bytes": 1, "carried": False}
    cases = {}
    for kind in ("voted", "voted-public"):
        files = files_of(kind)
        changes = {
            "script": (forged(files, {"in/study.py": b"print(1)"}), "another script"),
            "data": (forged(files, {"in/visits.csv": b""}), "other inputs"),
            "fewer inputs": (forged(files, {"in/visits.csv": None}), "other inputs"),
            "table": (forged(files, {"out/table.csv": b""}), "other outputs"),
            "fewer outputs": (forged(files, {"out/figure.svg": None}), "other outputs"),
            "stdout": (forged(files, {"stdout": b""}), "other outputs"),
        }
        cases |= {f"{kind} with other {what}": case for what, case in changes.items()}
    files = files_of("voted")
    for what, edit, said in (
        ("seed", setting(seed="0" * 64), "other settings"),
        ("clock", lambda recipe: recipe.update(clock_ms=1), "other settings"),
        ("arguments", lambda recipe: recipe.update(arguments=["x"]), "other settings"),
        ("cores", lambda recipe: recipe["limits"].update(cores=2), "other limits"),
        ("wheels", lambda recipe: recipe["runtime"].update(wheels=[wheel]), "other packages"),
        ("edition", lambda recipe: recipe["runtime"].update(edition="environment " + "0" * 16), "another runtime"),
    ):
        cases[f"voted with other {what}"] = (forged(files, edit=edit), said)
    for key, place, said in (("salt", 0, "other inputs"), ("out_key", 0, "outputs"), ("receipt", 40_000, "receipt")):
        flipped = with_edited(files, RECEIPTS, partial(flip_base64, key=key, place=place))
        cases[f"voted with other {key}"] = (flipped, said)
    salted = with_edited(files_of("voted-public"), RECEIPTS, lambda it: it.update(salt="AAAA"))
    cases["voted in public, with a salt"] = (salted, "other inputs")
    cases["voted, with the record as an output"] = (forged(files, {"out/.packages/record": b"x"}), "other outputs")
    cases["voted natively, claimed for WebAssembly"] = (in_webassembly(files), "another runtime")
    cases["voted with no record"] = (with_edited(files, RECEIPTS, lambda it: it.update(run_record="")), "outputs")
    return {name: (packed(files), said) for name, (files, said) in cases.items()}


def large_specimens():
    """No specimen has its folder, so its large files are absent."""
    signed, voted = files_of("signed"), files_of("voted-large")
    moved = relisted(signed, "visits.csv", beside=True)

    def with_set(**changes):
        return with_edited(voted, RECEIPTS, lambda it: it["data_sets"][0].update(changes))

    bad = {
        "large file in the zip": (moved | {"in/visits.csv": signed["in/visits.csv"]}, "was added"),
        "large script": (relisted(signed, "study.py", beside=True), "that the bundle contains"),
        "large and withheld": (relisted(moved, "visits.csv", size_bytes=None), "withheld or too large"),
        "too large a result": (relisted(voted, "zeros.bin", size_bytes=2**36 + 1), "withheld or too large"),
        "large in WebAssembly": (relisted(in_webassembly(signed), "table.csv", beside=True), "WebAssembly"),
        "voted with another large result": (relisted(voted, "zeros.bin", sha256="0" * 64), "other outputs"),
        "voted with a result moved beside": (relisted(voted, "small.txt", beside=True), "other outputs"),
        "voted with an input moved beside": (relisted(files_of("voted"), "visits.csv", beside=True), "other inputs"),
        "voted with a longer large input": (relisted(voted, "tables/b.csv", size_bytes=5), "other inputs"),
        "voted with another key": (with_set(key="0" * 64), "other inputs"),
        "voted with other chunks": (with_set(chunks=["0" * 64] * 2), "other inputs"),
        "voted with fewer chunks": (with_set(chunks=[]), "other inputs"),
        "voted with another order": (with_set(paths=list(LARGE_FILES)[::-1]), "other inputs"),
        "voted with a hidden data set": (with_edited(voted, RECEIPTS, lambda it: it.pop("data_sets")), "other inputs"),
    }
    return {
        "absent large file": Specimen(packed(moved), "valid", "NOT CHECKED: 1 absent", (STRANGER,)),
        "voted with large files": Specimen(packed(voted), "valid", "NOT CHECKED: 3 absent", network=LARGE_NETWORK),
        **{name: Specimen(packed(files), "invalid", said) for name, (files, said) in bad.items()},
    }


def reported(files, changes=None, outcome=None, number=2, **report):
    """Turn a bundle into the format `number`. `outcome` replaces fields of the outcome, and None removes one."""
    files = forged(files, changes, lambda recipe: recipe.update(format=f"quorate bundle {number}"))
    fields = json.loads(files["outcome.json"])
    fields["report"] = {"failed": [], "placeholders": [], "earlier_results": [], "unprobed": []} | report
    fields |= {"log": content_of(files["log"])} if "log" in files else {}
    fields = {name: value for name, value in (fields | (outcome or {})).items() if value is not None}
    listed = msgspec.json.decode(files["outcome.json"], type=RunOutcome)  # the new one may be malformed
    files = without(files, SIGNATURES) | {"outcome.json": json.dumps(fields).encode()}
    signature = sign_outcome(sha256_of(files["recipe.json"]), listed, SIGNING, sha256_of(files["outcome.json"]))
    return with_evidence(files, SIGNATURES, signature)


def with_withheld_output(files, path="clean.csv", **changes):
    outcome = json.loads(files["outcome.json"])
    outcome["files"].insert(0, {"path": path, "sha256": "1" * 64, "size_bytes": None})
    return relisted(files | {"outcome.json": json.dumps(outcome).encode()}, path, **changes)


def fully_reported():
    """A bundle of format 2 with something to say in every line."""
    signed = files_of("signed")
    inputs = {"in/.packages/separate-steps": b"", "in/notes.py": b"", "in/scan.tif": bytes(2000), "in/fit.csv": b"2\n"}
    files = reported(
        signed,
        inputs | {"out/kept.csv": b"2\n", "log": b"Warning: <b>3</b> rows dropped\x1b[2J\n"},
        failed=[{"step": 1, "command": "Rscript fit.R\n\x1b[2J", "exit_code": 2}],
        placeholders=["notes.py", "scan.tif"],
        earlier_results=["fit.csv"],
        unprobed=["visits.csv"],
    )
    return with_withheld_output(files)


def report_specimens():
    signed, voted, full = files_of("signed"), files_of("voted"), fully_reported()
    plain = reported(signed)
    failure = {"step": 1, "command": "x", "exit_code": 1}
    first_format = forged(plain, edit=lambda recipe: recipe.update(format="quorate bundle 1"))
    bad = {
        "changed log": (full | {"log": full["log"].replace(b"3", b"0")}, "log: the file was changed"),
        "missing log": (without(full, "log"), "log: the file is missing"),
        "added log": (plain | {"log": b"x"}, "log: the file was added"),
        "changed report": (
            full | {"outcome.json": full["outcome.json"].replace(b"fit.R", b"fat.R")},
            "another outcome",
        ),
        "format 2 without a report": (reported(signed, outcome={"report": None}), "must have a report"),
        "format 1 with a report": (first_format, "format 1"),
        "format 1 with a withheld output": (with_withheld_output(signed), "format 1"),
        "report on another file": (reported(signed, unprobed=["other.csv"]), "not an input"),
        "too many failures": (reported(signed, failed=[failure] * 101), "failed"),
        "too long a command": (reported(signed, failed=[failure | {"command": "x" * 501}]), "command"),
        "placeholder with content": (reported(signed, placeholders=["study.py"]), "has content"),
        "withheld placeholder": (relisted(without(full, "in/scan"), "scan.tif", size_bytes=None), "is withheld"),
        "withheld output in the zip": (full | {"out/clean.csv": b""}, "was added"),
        "large and withheld output": (with_withheld_output(plain, beside=True), "withheld or too large"),
        "voted with a further withheld output": (with_withheld_output(reported(voted)), "other outputs"),
    }
    return {
        "report": Specimen(packed(full), "valid", signers=(STRANGER,)),
        "voted with a report": Specimen(packed(reported(voted, {"log": b"x"})), "valid", network=NETWORK),
        "code named like a setting": Specimen(
            packed(reported(signed, {"in/.packages/separate-steps": b"x"})), "unauthenticated"
        ),
        **{name: Specimen(packed(files), "invalid", said) for name, (files, said) in bad.items()},
    }


GIT_REFERENCE = f"ann/tools/{'c' * 40}"


def with_builds(files, edit=lambda runtime: None, **changes):
    """Give the recipe three packages from source. `changes` are for the last one, which is from GitHub."""

    def conda(name):
        return {"subdir": "linux-64", "file_name": f"{name}-4.4.1-0.conda", **content_of(name.encode())}

    def build(origin, package, reference="", folder="", needs=()):
        place = {"origin": origin, "package": package, "version": "1.0-2", "reference": reference, "folder": folder}
        return place | {"source": content_of(package.encode()), "needs": needs, "result": content_of(b"built")}

    def add(recipe):
        last = build("github", "Fit", GIT_REFERENCE, "pkg", ["r-limma", "r-rcpp"]) | changes
        builds = [build("cran", "wbs"), build("bioconductor", "limma", "3.20"), last]
        recipe["runtime"].update(conda=[conda("r-base"), conda("r-rcpp")], tools=[conda("make")], builds=builds)
        edit(recipe["runtime"])

    return forged(files, edit=add)


def with_remarks():
    """A bundle with builds, changed versions, a warning and all substitutes."""
    variables = ["QUORATE_OCTAVE=1", "QUORATE_RENDER_TO=html", "QUORATE_R_STARTUP=1"]
    files = forged(with_builds(files_of("signed")), edit=lambda recipe: recipe.update(variables=variables))
    change = {"text": "renv.lock: sf 1.0 is replaced by <b>1.1</b>\x1b[2J", "details": ["cli 3.0 is replaced by 3.1"]}
    code = dict.fromkeys(("in/a.m", "in/a.jl", "in/a.qmd", "in/a.smk", "in/a.stan", "in/w/Snakefile"), b"")
    code |= {"in/.Rprofile": b"q()", "in/_output.yml": b""}
    return reported(files, code, changed_versions=[change], warnings=["sim was linked with -static"])


def with_source(changes=None, number=3, **build):
    """A bundle that carries the source of its package from GitHub. `changes` are for its files."""
    files = with_builds(files_of("signed"), **{"carried": True} | build)
    return reported(files, {"sources/r-fit.tar.gz": b"Fit"} | (changes or {}), number=number)


def source_specimens():
    python = {"origin": "pypi", "package": "fit", "version": "1.0", "reference": "fit-1.0.zip", "folder": ""}
    zipped = {"sources/r-fit.tar.gz": None, "sources/pypi-fit.zip": b"Fit"}
    bioconda = with_builds(files_of("signed"), lambda runtime: runtime["tools"][0].update(is_bioconda=True))
    elsewhere = with_builds(files_of("signed"), origin="address", reference="", folder="")
    good = {
        "another repository": reported(elsewhere, number=3),
        "a carried source": with_source(),
        "a carried source of Python": with_source(zipped, **python),
        "bioconda": reported(bioconda, number=3),
    }
    bad = {
        "a carried source in format 2": (with_source(number=2), "only a bundle of format 3"),
        "another repository in format 2": (reported(elsewhere), "only a bundle of format 3"),
        "bioconda in format 2": (reported(bioconda), "only a bundle of format 3"),
        "a changed source": (with_source({"sources/r-fit.tar.gz": b"Fat"}), "sources/r-fit.tar.gz"),
        "a missing source": (with_source({"sources/r-fit.tar.gz": None}), "missing"),
        "a source that is not listed": (with_source(carried=False), "added"),
        "null for carried": (with_source({"sources/r-fit.tar.gz": None}, carried=None), "carried"),
    }
    return {
        **{name: Specimen(packed(files), "valid", signers=(STRANGER,)) for name, files in good.items()},
        **{name: Specimen(packed(files), "invalid", said) for name, (files, said) in bad.items()},
    }


def build_specimens():
    signed = files_of("signed")
    huge = {"sha256": "0" * 64, "size_bytes": 2**32}
    change = {"text": "x", "details": []}
    hidden = {"path": "items.jl", "sha256": "0" * 64, "size_bytes": None}
    former_data = forged(signed, edit=lambda recipe: recipe["inputs"].insert(0, hidden))
    julia = reported(signed, {"in/a.jl": b"", "in/a.jl.launcher.sh": b""})
    bad = {
        "an unknown origin": (with_builds(signed, origin="other"), "origin"),
        "a branch for a commit": (with_builds(signed, reference="ann/tools/main"), "not the reference"),
        "a repository on CRAN": (with_builds(signed, origin="cran"), "not the reference"),
        "a folder that goes up": (with_builds(signed, folder="../x"), "not the folder"),
        "a line break in a name": (with_builds(signed, package="Fit\n"), "not the package"),
        "a malformed version": (with_builds(signed, version="1/2"), "not the version"),
        "an unknown need": (with_builds(signed, needs=["make"]), "no earlier entry"),
        "the name of a conda package": (with_builds(signed, package="Rcpp"), "not sorted"),
        "too large a source": (with_builds(signed, source=huge), "too large"),
        "too large a result": (with_builds(signed, result=huge), "too large"),
        "only tools": (with_builds(signed, lambda runtime: runtime.update(builds=[])), "no valid job"),
        "a receipt without them": (with_builds(files_of("voted")), "other packages"),
    }
    bad = {f"builds with {name}": (reported(files), said) for name, (files, said) in bad.items()} | {
        "builds in format 1": (with_builds(signed), "format 1 cannot"),
        "too many changed versions": (reported(signed, changed_versions=[change] * 33), "changed_versions"),
        "too many details": (reported(signed, changed_versions=[change | {"details": [""] * 1025}]), "details"),
        "too long a warning": (reported(signed, warnings=["x" * 4001]), "warnings"),
        "withheld Julia": (
            relisted({name: one for name, one in julia.items() if name != "in/a.jl"}, "a.jl", size_bytes=None),
            "is code",
        ),
    }
    return {
        **source_specimens(),
        "remarks": Specimen(packed(with_remarks()), "valid", signers=(STRANGER,)),
        "withheld .jl in format 1": Specimen(packed(former_data), "unauthenticated"),
        **{name: Specimen(packed(files), "invalid", said) for name, (files, said) in bad.items()},
    }


CITATION = {
    "title": "Visits <b>by</b> age\x1b[2J",
    "authors": [{"name": "The Example Group", "orcid": "0000-0000-0000-000X"}],
    "licenses": ["MIT"],
    "doi": "10.0000/example",
    "version": "1.10",
}
STEP_FILES = {"inputs": ["study.py", "visits.csv"], "results": [], "after": [], "wrote": ["figure.svg", "table.csv"]}


def ssh_fields(*fields):
    return b"".join(len(field).to_bytes(4) + field for field in fields)


SSH_KEY = ssh_fields(b"ssh-ed25519", KEY.public_key().public_bytes_raw())
SSH_SIGNER = fingerprint_of(SSH_KEY)


def with_ssh_signature(files, action="made", namespace=b"quorate", keyid=SSH_SIGNER, edit=lambda blob: blob):
    text = SignedText(STATEMENT_TYPE, base64.b64decode(json.loads(signature_of(files, action))["payload"]))
    signed = KEY.sign(b"SSHSIG" + ssh_fields(namespace, b"", b"sha512", hashlib.sha512(text.signed_bytes()).digest()))
    blob = b"SSHSIG\0\0\0\1" + ssh_fields(SSH_KEY, namespace, b"", b"sha512", ssh_fields(b"ssh-ed25519", signed))
    return with_evidence(files, SIGNATURES, text.with_signature(TextSignature(keyid, edit(blob))).to_bytes())


def cited():
    """A bundle with a citation, a crate and the files of its step."""
    crate = {"ro-crate-metadata.json": b"{}"}
    return reported(files_of("signed"), crate, {"crate": content_of(b"{}")}, citation=CITATION, steps=[STEP_FILES])


def cited_specimens():
    signed, files = files_of("signed"), cited()
    steps = {
        "an output without a writer": [STEP_FILES | {"wrote": ["table.csv"]}],
        "a step after itself": [STEP_FILES | {"after": [1]}],
        "a step that read its own result": [STEP_FILES | {"results": ["table.csv"]}],
        "more steps than the recipe": [STEP_FILES, STEP_FILES | {"wrote": []}],
    }
    signatures = {
        "for git": with_ssh_signature(files, namespace=b"git"),
        "under another fingerprint": with_ssh_signature(files, keyid="SHA256:" + "A" * 43),
        "with a changed bit": with_ssh_signature(files, edit=lambda blob: blob[:-1] + bytes([blob[-1] ^ 1])),
        "with a further byte": with_ssh_signature(files, edit=lambda blob: blob + b"\0"),
        "in format 1": with_ssh_signature(signed),
    }
    bad = {
        "a step that read no input": (reported(signed, steps=[STEP_FILES | {"inputs": ["x"]}]), "not an input"),
        "a script for a DOI": (reported(signed, citation=CITATION | {"doi": "javascript:1"}), "doi"),
        "a changed crate": (files | {"ro-crate-metadata.json": b"[]"}, "was changed"),
        **{name: (reported(signed, steps=entries), "do not fit") for name, entries in steps.items()},
        **{f"an SSH signature {name}": (one, "invalid signature") for name, one in signatures.items()},
    }
    return {
        "made with SSH": Specimen(packed(with_ssh_signature(files)), "valid", "who made it", (SSH_SIGNER,)),
        "reran with SSH": Specimen(packed(with_ssh_signature(files, "reran")), "valid", "only reran", (SSH_SIGNER,)),
        "no SSH signature": Specimen(packed(files), "invalid", "has not signed", (SSH_SIGNER,)),
        **{name: Specimen(packed(one), "invalid", said) for name, (one, said) in bad.items()},
    }


def add_tree(document):
    document["tree"] = {"executables": ["tool"], "folders": ["empty é"], "symlinks": [{"path": "new", "target": "old"}]}


def with_result_tree(files):
    outcome = json.loads(files["outcome.json"])
    add_tree(outcome)
    return forged(files | {"outcome.json": json.dumps(outcome).encode()})


START = {"seed": "2" * 64, "clock_ms": 1_900_000_000_000}


def seed_specimens():
    signed = files_of("signed")
    later, withheld = setting(later_starts=[START]), setting(withholds_seeds=True)

    def with_seeds(edit, number=4):
        return forged(reported(signed, number=number), edit=edit)

    bad = {
        "later seeds in format 3": (with_seeds(later, 3), "format 4"),
        "withheld seeds in format 3": (with_withheld_output(with_seeds(withheld, 3)), "format 4"),
        "a tree in format 3": (with_seeds(add_tree, 3), "format 4"),
        "voted with another tree": (forged(reported(files_of("voted"), number=4), edit=add_tree), "other inputs"),
        "a tree only in the result": (with_result_tree(with_seeds(later)), "inputs have none"),
        "only withheld seeds": (with_seeds(withheld), "but no file"),
        "too many seeds": (with_seeds(setting(later_starts=[START] * 1065)), "later_starts"),
        "voted with other later seeds": (forged(reported(files_of("voted"), number=4), edit=later), "other inputs"),
    }
    return {
        "later seeds": Specimen(packed(with_seeds(later)), "valid", signers=(STRANGER,)),
        "trees": Specimen(packed(with_result_tree(with_seeds(add_tree))), "valid", signers=(STRANGER,)),
        "withheld seeds": Specimen(packed(with_withheld_output(with_seeds(withheld))), "valid", signers=(STRANGER,)),
        **{name: Specimen(packed(files), "invalid", said) for name, (files, said) in bad.items()},
    }


def newer_specimens():
    signed, unknown = files_of("signed"), hashlib.sha256(b"unknown").hexdigest()
    cases = {
        "newer format": forged(signed, edit=lambda recipe: recipe.update(format="quorate bundle 5", more=1)),
        "unknown starter": in_webassembly(signed, starter=lambda known: unknown),
        "unknown runtime": in_webassembly(signed, program=lambda known: unknown),
    }
    return {name: Specimen(packed(files), "OtherVersion") for name, files in cases.items()}


@cache
def specimens():
    """All specimens by their names."""
    bad = changed_file_specimens() | damaged_zip_specimens() | forged_specimens() | forged_vote_specimens()
    invalid = {name: Specimen(data, "invalid", said) for name, (data, said) in bad.items()}
    of_format_2 = report_specimens() | build_specimens() | cited_specimens()
    later = of_format_2 | seed_specimens() | newer_specimens()
    return good_specimens() | repacked_specimens() | invalid | large_specimens() | later
