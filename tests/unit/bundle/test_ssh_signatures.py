"""SSH signatures and files of allowed signers mean what they mean to OpenSSH."""

import contextlib
import json
import subprocess
import tempfile
import zipfile
from base64 import b64decode
from datetime import UTC, datetime
from pathlib import Path
from random import Random

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import KEY, cited, files_of, packed

from quorate.bundle.ssh_signatures import verify_ssh_signature
from quorate.bundle.trusted_keys import parse_key_file
from quorate.errors import BadSignature, InvalidField
from quorate.publishing import ssh_signing
from quorate.publishing.writing import require_free_place

pytestmark = pytest.mark.slow

SIGN = ("sign", "study.zip", "--ssh-key")


@pytest.fixture
def cli(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setattr(ssh_signing, "load_signing_key", lambda: KEY)
    Path("study.zip").write_bytes(packed(cited()))
    return cli_for(capfd, monkeypatch, tmp_path / "home")


def make_key(kind="ed25519", name="key"):
    subprocess.run(["ssh-keygen", "-q", "-N", "", "-C", "a comment", "-f", name, "-t", *kind.split()], check=True)
    return Path(f"{name}.pub").read_text()


def read_signature():
    with zipfile.ZipFile("study.zip") as archive:
        envelopes = [json.loads(archive.read(name)) for name in archive.namelist() if name.startswith("signatures/")]
    (envelope,) = (one for one in envelopes if one["signatures"][0]["keyid"].startswith("SHA256:"))
    payload = b64decode(envelope["payload"])
    return envelope["signatures"][0]["sig"], b"DSSEv1 28 application/vnd.in-toto+json %d %b" % (len(payload), payload)


def openssh_accepts():
    signature, message = read_signature()
    Path("sig").write_text(f"-----BEGIN SSH SIGNATURE-----\n{signature}\n-----END SSH SIGNATURE-----\n")
    command = ["ssh-keygen", "-Y", "verify", "-n", "quorate", "-f", "allowed", "-I", "a@example.org", "-s", "sig"]
    return subprocess.run(command, input=message, capture_output=True).returncode == 0


@pytest.mark.parametrize("kind", ["ed25519", "rsa -b 2048", "ecdsa -b 256", "ecdsa -b 384", "ecdsa -b 521"])
def test_openssh_accepts_the_signature_and_no_changed_one_verifies(cli, kind):
    Path("allowed").write_text(f"a@example.org {make_key(kind)}")
    assert [cli(*SIGN, "key").code for _ in range(2)] == [0, 0]
    assert openssh_accepts()
    assert "(a@example.org made it)" in cli("verify", "study.zip", "--signer", "allowed").out.splitlines()[0]
    require_free_place(Path("study.zip"), KEY)
    signature, message = read_signature()
    blob = b64decode(signature)
    for place in range(len(blob)):
        for changed in (blob[:place], blob[:place] + bytes([blob[place] ^ 1 << place % 8]) + blob[place + 1 :]):
            with pytest.raises(BadSignature):
                verify_ssh_signature(changed, message)


def test_options_of_allowed_signers_count_as_for_openssh(cli):
    key = make_key()
    cli(*SIGN, "key")
    good = ['namespaces="git,quorate"', 'NAMESPACES="q*"', 'valid-after="20200101",valid-before="299901011200Z"']
    bad = ['namespaces="git"', 'namespaces="*,!quorate"', 'valid-before="20200101"', 'valid-after="29990101"']
    for options in (*good, *bad, "cert-authority", "other"):
        Path("allowed").write_text(f'# staff\n"b@example.org,a@example.org" {options} {key}')
        code = cli("verify", "study.zip", "--signer", "allowed").code
        assert (code, openssh_accepts()) == ((0, True) if options in good else (12, False)), options


def test_one_of_a_persons_published_keys_is_enough(cli):
    Path("all.keys").write_text(make_key(name="other") + make_key(), encoding="utf-16", newline="\r\n")
    cli(*SIGN, "key")
    assert cli("verify", "study.zip", "--signer", "all.keys").code == 0
    assert cli("verify", "study.zip", "--signer", "all.keys", "--signer", "other.pub").code == 12
    assert "line 1 of key is not a public SSH key" in cli("verify", "study.zip", "--signer", "key").err


def test_the_agent_signs(cli, monkeypatch):
    make_key()
    with tempfile.TemporaryDirectory() as folder:
        monkeypatch.setenv("SSH_AUTH_SOCK", f"{folder}/agent")
        with subprocess.Popen(["ssh-agent", "-D", "-a", f"{folder}/agent"], stdout=subprocess.PIPE) as agent:
            try:
                agent.stdout.readline()
                subprocess.run(["ssh-add", "-q", "key"], check=True)
                Path("key").unlink()
                assert cli(*SIGN, "key.pub").code == 0
            finally:
                agent.terminate()
    assert cli("verify", "study.zip", "--signer", "key.pub").code == 0
    assert "ssh-keygen could not sign" in cli(*SIGN, "key.pub").err


def test_what_readers_would_reject_is_not_signed(cli, monkeypatch):
    make_key("rsa -b 1024")
    assert "at least 2048 bits" in cli(*SIGN, "key").err
    monkeypatch.setattr(ssh_signing, "load_signing_key", Ed25519PrivateKey.generate)
    assert "neither made nor rerun" in cli(*SIGN, "key").err
    assert Path("study.zip").read_bytes() == packed(cited())
    Path("study.zip").write_bytes(packed(files_of("signed")))
    assert "has format 1" in cli(*SIGN, "key").err


def test_no_damage_to_a_file_of_keys_is_a_crash(cli):
    line = f'a@example.org namespaces="quorate",valid-after="20200101" {make_key()}'
    random = Random(1)
    for _ in range(3000):
        start = random.randrange(len(line))
        text = line[:start] + random.choice('",= \0*[9\né') + line[start + random.randrange(9) :]
        with contextlib.suppress(InvalidField):
            assert len(parse_key_file(text, "allowed", datetime.now(UTC)).names) <= 1
