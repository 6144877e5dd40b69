"""Signs the user's statements about a bundle again with their SSH key, through `ssh-keygen` and so also ssh-agent."""

from __future__ import annotations

import base64
import subprocess
import tempfile
from pathlib import Path

from quorate.bundle.format import FORMAT, SIGNATURES, decode_document
from quorate.bundle.reader import open_bundle
from quorate.bundle.signatures import check_signature, did_of_key
from quorate.bundle.ssh_signatures import NAMESPACE, RSA_BITS, verify_ssh_signature
from quorate.bundle.verify import check_bundle
from quorate.bundle.writer import add_evidence
from quorate.errors import BadSignature, PolicyRefused, UnsupportedMachine, WrongKey
from quorate.files.file_formatting import printable
from quorate.publishing.signing_key import load_signing_key
from quorate.texts.in_toto import STATEMENT_TYPE
from quorate.texts.signed import SignedText, TextSignature


def sign_with_ssh_key(path: Path, key_file: Path) -> tuple[str, str]:
    """Add the SSH signatures to the bundle, and return its id and the key's fingerprint. Raises a UserError."""
    did = did_of_key(load_signing_key())
    with open_bundle(path) as bundle:
        check_bundle(bundle)
        signed = {
            (check_signature(bundle, name).did, decode_document(bundle.read(name), SignedText, name).payload)
            for name in bundle.signatures
        }
    if bundle.recipe.format == FORMAT:
        message = "the bundle has format 1, whose readers would reject an SSH signature"
        raise PolicyRefused(
            message, field="bundle", fix="make it again with quorate run --bundle on the native runtime"
        )
    if not (statements := sorted(statement for signer, statement in signed if signer == did)):
        message = (
            "you have neither made nor rerun this bundle with the key of this machine, so there is nothing to sign"
        )
        raise PolicyRefused(message, field="bundle", fix="first run quorate rerun BUNDLE --sign")
    for statement in statements:
        text = SignedText(STATEMENT_TYPE, statement)
        signature = _sign(text.signed_bytes(), key_file)
        if (signature.keyid, statement) not in signed:
            add_evidence(path, bundle.id, SIGNATURES, text.with_signature(signature).to_bytes() + b"\n")
    return bundle.id, signature.keyid


def _sign(message: bytes, key_file: Path) -> TextSignature:
    # Pass the message as a file. If it came on standard input, ssh-keygen would not prompt for a passphrase.
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        Path(folder, "statement").write_bytes(message)
        command = ["ssh-keygen", "-q", "-Y", "sign", "-n", NAMESPACE, "-f", str(key_file), f"{folder}/statement"]
        try:
            done = subprocess.run(command, capture_output=True, text=True, errors="replace")
        except OSError as error:
            fix = "install the client of OpenSSH 8.1 or later"
            raise UnsupportedMachine(f"cannot start ssh-keygen: {error.strerror}", fix=fix) from None
        if done.returncode:
            problem = printable(f"ssh-keygen could not sign: {' '.join(done.stderr.splitlines()[-1:])[:200]}")
            fix = "pass a private key and type its passphrase in a terminal, or the .pub file of a key in ssh-agent"
            raise WrongKey(problem, field="ssh-key", fix=fix)
        blob = base64.b64decode(b"".join(Path(folder, "statement.sig").read_bytes().splitlines()[1:-1]))
    try:
        return TextSignature(verify_ssh_signature(blob, message), blob)
    except BadSignature:
        problem = f"readers cannot check signatures of {key_file}; security keys and certificates are not supported"
        fix = f"pass a plain Ed25519 or ECDSA key, or an RSA key of at least {RSA_BITS[0]} bits"
        raise WrongKey(problem, field="ssh-key", fix=fix) from None
