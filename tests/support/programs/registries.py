"""Container registries on loopback: Debian's docker-registry, and a proxy in front of it that misbehaves on request."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import io
import json
import os
import shutil
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import bcrypt
import pytest
from tests.support.networks.network import until
from tests.support.ports import free_ports

PASSWORD = "correct-horse-4711"
LOGIN = base64.b64encode(f"ada:{PASSWORD}".encode()).decode()
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"


def digest_of(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


class Registry:
    def __init__(self, port: int) -> None:
        self.port = port
        self.host = f"127.0.0.1:{port}"

    def request(self, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, dict[str, str], bytes]:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            connection.request(method, path, body, {"Authorization": f"Basic {LOGIN}", **headers})
            response = connection.getresponse()
            return response.status, dict(response.headers), response.read()

    def is_up(self) -> bool:
        with contextlib.suppress(ConnectionError):
            return self.request("GET", "/v2/")[0] == 200
        return False

    def push(self, repository: str, tag: str, archive: bytes) -> dict[str, object]:
        """Store the image of an OCI archive, and return the descriptor of its manifest."""
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            files = {member.name: tar.extractfile(member).read() for member in tar}
        for path, content in files.items():
            if path.startswith("blobs/"):
                place = self.request("POST", f"/v2/{repository}/blobs/uploads/")[1]["Location"]
                assert self.request("PUT", f"{place}&digest={digest_of(content)}", content)[0] == 201
        (descriptor,) = json.loads(files["index.json"])["manifests"]
        self.put_manifest(repository, tag, MANIFEST, files["blobs/" + descriptor["digest"].replace(":", "/")])
        return descriptor

    def put_manifest(self, repository: str, tag: str, kind: str, content: bytes) -> None:
        assert self.request("PUT", f"/v2/{repository}/manifests/{tag}", content, **{"Content-Type": kind})[0] == 201


@contextlib.contextmanager
def running_registry(folder: Path, *, needs_login: bool = False) -> Iterator[Registry]:
    for program in ("skopeo", "docker-registry"):
        if shutil.which(program) is None:
            pytest.skip(f"not installed: {program}")
    registry = Registry(*free_ports(1))
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(folder / "storage")}},
        "http": {"addr": registry.host, "relativeurls": True},
    }
    if needs_login:
        (folder / "htpasswd").write_bytes(b"ada:" + bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)))
        config["auth"] = {"htpasswd": {"realm": "test", "path": str(folder / "htpasswd")}}
    (folder / "config.yml").write_text(json.dumps(config))
    command = ["docker-registry", "serve", str(folder / "config.yml")]
    quiet = subprocess.DEVNULL
    # The registry would read every variable that begins with REGISTRY_ as a setting.
    with subprocess.Popen(command, stdout=quiet, stderr=quiet, env={"PATH": os.environ["PATH"]}) as process:
        try:
            until(registry.is_up, 60, 0.05)
            yield registry
        finally:
            process.kill()


class Proxy(ThreadingHTTPServer):
    """Forwards requests to a registry, and records their `paths`. `alter` may change or delay each response's body.

    If `refuse_anonymous` is set, the proxy offers a login, and calls it for each manifest that is requested without
    one. It returns the status and the error code with which to refuse, or None.
    """

    def __init__(self, registry: Registry) -> None:
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.registry = registry
        self.host = f"127.0.0.1:{self.server_port}"
        self.paths: list[str] = []
        self.alter: Callable[[str, bytes], bytes] = lambda path, body: body
        self.refuse_anonymous: Callable[[], tuple[int, str] | None] | None = None

    def count_blob_requests(self) -> int:
        return sum("/blobs/" in path for path in self.paths)


class _Forwarder(BaseHTTPRequestHandler):
    server: Proxy

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            if self.rfile.peek(1).startswith(b"G"):  # skopeo tries TLS first
                super().handle()
            else:
                self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")

    def do_GET(self) -> None:
        self.server.paths.append(self.path)
        status, headers, body = self.server.registry.request("GET", self.path, Accept=f"{MANIFEST}, {INDEX}")
        body = self.server.alter(self.path, body)
        if self.server.refuse_anonymous and self.headers["Authorization"] != f"Basic {LOGIN}":
            refusal = (401, "UNAUTHORIZED") if self.path == "/v2/" else None
            if "/manifests/" in self.path:
                refusal = self.server.refuse_anonymous()
            if refusal:
                status, code = refusal
                message = "requested access to the resource is denied" if code == "DENIED" else "not now"
                body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
        self.send_response(status)
        self.send_header("WWW-Authenticate", 'Basic realm="proxy"')
        self.send_header("Retry-After", "0")
        self.send_header("Content-Type", headers["Content-Type"])
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def running_proxy(registry: Registry) -> Iterator[Proxy]:
    with Proxy(registry) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()


def use_own_settings(monkeypatch: pytest.MonkeyPatch, home: Path, *hosts: str) -> Path:
    """Hide this machine's logins and registries from skopeo, allow plain HTTP for `hosts`, and return the file that
    says so."""
    for name in ("HOME", "XDG_RUNTIME_DIR"):
        monkeypatch.setenv(name, str(home))
    for name in ("DOCKER_CONFIG", "REGISTRY_AUTH_FILE", "XDG_CONFIG_HOME", "CONTAINERS_REGISTRIES_CONF"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(home / "cache"))
    path = home / ".config" / "containers" / "registries.conf"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f'[[registry]]\nlocation = "{host}"\ninsecure = true\n' for host in hosts))
    return path


def write_docker_config(home: Path, **config: object) -> None:
    (home / ".docker").mkdir(exist_ok=True)
    (home / ".docker" / "config.json").write_text(json.dumps(config))
