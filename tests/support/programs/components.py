"""Builds small WASI 0.2 commands from the text of their core function. Each imports only the functions it calls."""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorate.execute.wasm.wasmtime_engine import wat_to_wasm

FILE_ERRORS = """access would-block already bad-descriptor busy deadlock quota exist file-too-large
    illegal-byte-sequence in-progress interrupted invalid io is-directory loop too-many-links message-size name-too-long
    no-device no-entry no-lock insufficient-memory insufficient-space not-directory not-empty not-recoverable
    unsupported no-tty no-such-device overflow not-permitted pipe read-only invalid-seek text-file-busy
    cross-device""".split()  # noqa: SIM905
SOCKET_ERRORS = """unknown access-denied not-supported invalid-argument out-of-memory timeout concurrency-conflict
    not-in-progress would-block invalid-state new-socket-limit address-not-bindable address-in-use remote-unreachable
    connection-refused connection-reset connection-aborted datagram-too-large name-unresolvable
    temporary-resolver-failure permanent-resolver-failure""".split()  # noqa: SIM905
FILE_TYPES = ["unknown", "block-device", "character-device", "directory", "fifo", "symbolic-link", "regular-file"]
TEXT_AT = 1024
"""Where the `text` of a command lies in its memory. Calls leave their results at 0."""


def _names(kind: str, names: list[str]) -> str:
    return f"({kind} " + " ".join(f'"{name}"' for name in names) + ")"


def _fields(**fields: str) -> str:
    return " ".join(f'(field "{name.replace("_", "-")}" {kind})' for name, kind in fields.items())


_TYPES = {
    "io/error": {"error": ""},
    "io/poll": {"pollable": ""},
    "io/streams": {
        "input-stream": "",
        "output-stream": "",
        "stream-error": '(variant (case "last-operation-failed" (own $error)) (case "closed"))',
    },
    "clocks/wall-clock": {"datetime": f"(record {_fields(seconds='u64', nanoseconds='u32')})"},
    "filesystem/types": {
        "descriptor": "",
        "directory-entry-stream": "",
        "file-error": _names("enum", FILE_ERRORS),
        "file-type": _names("enum", [*FILE_TYPES, "socket"]),
        "path-flags": '(flags "symlink-follow")',
        "open-flags": '(flags "create" "directory" "exclusive" "truncate")',
        "access": '(flags "read" "write" "file-integrity-sync" "data-integrity-sync" "requested-write-sync" '
        '"mutate-directory")',
        "entry": f"(record {_fields(type='$file-type', name='string')})",
        "new-time": '(variant (case "no-change") (case "now") (case "timestamp" $datetime))',
        "stat": f"""(record {_fields(type="$file-type", link_count="u64", size="u64")}
            {_fields(data_access_timestamp="(option $datetime)", data_modification_timestamp="(option $datetime)")}
            {_fields(status_change_timestamp="(option $datetime)")})""",
    },
    "sockets/network": {
        "network": "",
        "socket-error": _names("enum", SOCKET_ERRORS),
        "family": '(enum "ipv4" "ipv6")',
        "v4": f"(record {_fields(port='u16', address='(tuple u8 u8 u8 u8)')})",
        "v6": f"""(record {_fields(port="u16", flow_info="u32")}
            {_fields(address="(tuple u16 u16 u16 u16 u16 u16 u16 u16)", scope_id="u32")})""",
        "address": '(variant (case "ipv4" $v4) (case "ipv6" $v6))',
    },
    "sockets/tcp": {"tcp-socket": ""},
    "sockets/ip-name-lookup": {"resolve-address-stream": ""},
    "http/types": {
        "fields": "",
        "header-error": '(variant (case "invalid-syntax") (case "forbidden") (case "immutable"))',
    },
}
"""The types of each interface. An empty text stands for a resource."""

_BYTES = "(list u8)"
_STREAM, _FILE, _SOCKET = "(error $stream-error))", "(error $file-error))", "(error $socket-error))"
_FUNCTIONS = {
    "poll": ("io/poll", "poll", {"in": "(list (borrow $pollable))"}, "(list u32)", "iii"),
    "read": ("io/streams", "input-stream.read", {"len": "u64"}, f"(result {_BYTES} {_STREAM}", "iIi"),
    "write": ("io/streams", "output-stream.write", {"contents": _BYTES}, f"(result {_STREAM}", "iiii"),
    "splice": (
        "io/streams",
        "output-stream.splice",
        {"src": "(borrow $input-stream)", "len": "u64"},
        f"(result u64 {_STREAM}",
        "iiIi",
    ),
    "arguments": ("cli/environment", "get-arguments", {}, "(list string)", "i"),
    "environment": ("cli/environment", "get-environment", {}, "(list (tuple string string))", "i"),
    "exit": ("cli/exit", "exit", {"status": "(result)"}, "", "i"),
    "exit-with-code": ("cli/exit", "exit-with-code", {"status-code": "u8"}, "", "i"),
    "stdin": ("cli/stdin", "get-stdin", {}, "(own $input-stream)", ">i"),
    "stdout": ("cli/stdout", "get-stdout", {}, "(own $output-stream)", ">i"),
    "stderr": ("cli/stderr", "get-stderr", {}, "(own $output-stream)", ">i"),
    "date": ("clocks/wall-clock", "now", {}, "$datetime", "i"),
    "now": ("clocks/monotonic-clock", "now", {}, "u64", ">I"),
    "timer": ("clocks/monotonic-clock", "subscribe-duration", {"when": "u64"}, "(own $pollable)", "I>i"),
    "random": ("random/random", "get-random-bytes", {"len": "u64"}, _BYTES, "Ii"),
    "seed": ("random/insecure-seed", "insecure-seed", {}, "(tuple u64 u64)", "i"),
    "open": (
        "filesystem/types",
        "descriptor.open-at",
        {"path-flags": "$path-flags", "path": "string", "open-flags": "$open-flags", "flags": "$access"},
        f"(result (own $descriptor) {_FILE}",
        "iiiiiii",
    ),
    "reader": (
        "filesystem/types",
        "descriptor.read-via-stream",
        {"offset": "u64"},
        f"(result (own $input-stream) {_FILE}",
        "iIi",
    ),
    "appender": ("filesystem/types", "descriptor.append-via-stream", {}, f"(result (own $output-stream) {_FILE}", "ii"),
    "file-stat": ("filesystem/types", "descriptor.stat", {}, f"(result $stat {_FILE}", "ii"),
    "set-times": (
        "filesystem/types",
        "descriptor.set-times",
        {"data-access-timestamp": "$new-time", "data-modification-timestamp": "$new-time"},
        f"(result {_FILE}",
        "iiIiiIii",
    ),
    "list": (
        "filesystem/types",
        "descriptor.read-directory",
        {},
        f"(result (own $directory-entry-stream) {_FILE}",
        "ii",
    ),
    "next-entry": (
        "filesystem/types",
        "directory-entry-stream.read-directory-entry",
        {},
        f"(result (option $entry) {_FILE}",
        "ii",
    ),
    "preopens": ("filesystem/preopens", "get-directories", {}, "(list (tuple (own $descriptor) string))", "i"),
    "get-network": ("sockets/instance-network", "instance-network", {}, "(own $network)", ">i"),
    "connect": (
        "sockets/tcp",
        "tcp-socket.start-connect",
        {"network": "(borrow $network)", "remote-address": "$address"},
        f"(result {_SOCKET}",
        "i" * 15,
    ),
    "socket": (
        "sockets/tcp-create-socket",
        "create-tcp-socket",
        {"address-family": "$family"},
        f"(result (own $tcp-socket) {_SOCKET}",
        "ii",
    ),
    "resolve": (
        "sockets/ip-name-lookup",
        "resolve-addresses",
        {"network": "(borrow $network)", "name": "string"},
        f"(result (own $resolve-address-stream) {_SOCKET}",
        "iiii",
    ),
    "headers": ("http/types", "[constructor]fields", {}, "(own $fields)", ">i"),
    "add-header": (
        "http/types",
        "fields.append",
        {"name": "string", "value": _BYTES},
        "(result (error $header-error))",
        "iiiiii",
    ),
    "header": ("http/types", "fields.get", {"name": "string"}, f"(list {_BYTES})", "iiii"),
}
"""Interface, name, parameters, result and core type of each function. In a core type, "i" is i32 and "I" is i64."""
_HELPERS = {
    "print": """(func $print (param i32 i32) (local $stream i32) (local.set $stream (call $stdout))
        (call $write (local.get $stream) (local.get 0) (local.get 1) (i32.const 512))
        (call $drop-output-stream (local.get $stream)))""",
    "root": "(func $root (result i32) (call $preopens (i32.const 512)) (i32.load (i32.load (i32.const 512))))",
}
_ALLOCATOR = """(global $free (mut i32) (i32.const 8192))
    (func (export "realloc") (param i32 i32 i32 i32) (result i32) (global.get $free)
      (global.set $free (i32.and (i32.add (i32.add (global.get $free) (local.get 3)) (i32.const 7)) (i32.const -8))))"""


def command_text(
    code: str, text: str = "", pages: int = 1, versions: Mapping[str, str] | None = None, definitions: str = ""
) -> str:
    """Return a command that runs `code`, with the locals $a and $b. `$drop-NAME` drops a handle of the resource NAME.
    `versions` gives some interfaces another version than 0.2.3, and `definitions` are added to the component."""
    code_and_helpers = code + "".join(helper for name, helper in _HELPERS.items() if f"${name}" in code)
    called = dict.fromkeys(re.findall(r"call \$([a-z-]+)", code_and_helpers))
    functions = {name: _FUNCTIONS[name] for name in called if name in _FUNCTIONS}
    interfaces = dict.fromkeys([*_TYPES, *(function[0] for function in functions.values())])
    imports = [_import(name, (versions or {}).get(name, "0.2.3"), functions) for name in interfaces]
    types = {name: function[4] for name, function in functions.items()}
    lowered = [_lowered(name, *function[:2]) for name, function in functions.items()]
    for name in called:
        if name.startswith("drop-"):
            types[name] = "i"
            lowered.append(f"(core func ${name} (canon resource.drop ${name.removeprefix('drop-')}))")
    return f"""(component {" ".join(imports)}
      (core module $allocator (memory (export "memory") {pages}) {_ALLOCATOR})
      (core instance $allocator (instantiate $allocator))
      (alias core export $allocator "memory" (core memory $memory))
      (alias core export $allocator "realloc" (core func $realloc))
      {" ".join(lowered)} {definitions}
      (core module $main
        {" ".join(f'(import "host" "{name}" (func ${name} {_core_type(kind)}))' for name, kind in types.items())}
        (import "host" "memory" (memory 0)) (data (i32.const {TEXT_AT}) "{text}") {code_and_helpers[len(code) :]}
        (func (export "run") (result i32) (local $a i32) (local $b i32) {code} (i32.const 0)))
      (core instance $main (instantiate $main (with "host" (instance (export "memory" (memory $memory))
        {" ".join(f'(export "{name}" (func ${name}))' for name in types)}))))
      (func $run (result (result)) (canon lift (core func $main "run")))
      (instance $run (export "run" (func $run)))
      (export "wasi:cli/run@0.2.3" (instance $run)))"""


def command(code: str, text: str = "", pages: int = 1) -> bytes:
    return wat_to_wasm(command_text(code, text, pages))


def _member(name: str) -> str:
    return f"[method]{name}" if "." in name else name


def _import(interface: str, version: str, functions: Mapping[str, tuple[str, str, Mapping[str, str], str, str]]) -> str:
    members, aliases = [], []
    for name, definition in _TYPES.get(interface, {}).items():
        bound = f"(eq $defined-{name})" if definition else "(sub resource)"
        if definition:
            members.append(f"(type $defined-{name} {definition})")
        members.append(f'(export "{name}" (type ${name} {bound}))')
        aliases.append(f'(alias export ${interface} "{name}" (type ${name}))')
    for owner, name, parameters, result, _ in functions.values():
        if owner == interface:
            receiver = {"self": f"(borrow ${name.partition('.')[0]})"} if "." in name else {}
            declared = " ".join(f'(param "{word}" {kind})' for word, kind in {**receiver, **parameters}.items())
            members.append(f'(export "{_member(name)}" (func {declared} {result and f"(result {result})"}))')
    return f'(import "wasi:{interface}@{version}" (instance ${interface} {" ".join(members)})) {" ".join(aliases)}'


def _lowered(name: str, interface: str, member: str) -> str:
    options = "(memory $memory) (realloc $realloc)"
    return f'(core func ${name} (canon lower (func ${interface} "{_member(member)}") {options}))'


def _core_type(letters: str) -> str:
    sides = [" ".join("i64" if letter == "I" else "i32" for letter in side) for side in f"{letters}>".split(">")]
    return f"(param {sides[0]}) (result {sides[1]})"
