"""Create a P-256 key and its certificate signing request.

Skep depends on `cryptography` only on Linux, so other systems fall back to `openssl`.
"""

# ruff: noqa: PLC0415 - the imports are slow, and one is optional

from __future__ import annotations

from pathlib import Path

from skep.api.errors import SkepError, Unsupported

_OPENSSL_TIMEOUT_S = 30


def create_key_and_request() -> tuple[str, str]:
    """Return a new private key and a signing request for it, in PEM. Errors: SkepError."""
    try:
        return _create_with_library()
    except ImportError:
        return _create_with_openssl()


def _create_with_library() -> tuple[str, str]:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = ec.generate_private_key(ec.SECP256R1())
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return (
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode(),
        builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode(),
    )


def _create_with_openssl() -> tuple[str, str]:
    import tempfile

    key = _run_openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout")
    with tempfile.TemporaryDirectory() as directory:  # only its owner can read it
        key_file, config = Path(directory, "key.pem"), Path(directory, "openssl.cnf")
        key_file.write_text(key)
        config.write_text("[req]\nprompt = no\ndistinguished_name = name\n[name]\nCN = skep\n")
        return key, _run_openssl(
            "req", "-new", "-sha256", "-key", str(key_file), "-config", str(config)
        )


def _run_openssl(*arguments: str) -> str:
    import subprocess

    try:
        return subprocess.run(
            ["openssl", *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_OPENSSL_TIMEOUT_S,
            check=True,
        ).stdout
    except FileNotFoundError:
        raise Unsupported(
            "cannot create a key: install the command openssl, or the Python package cryptography"
        ) from None
    except (OSError, subprocess.SubprocessError) as error:
        reason = getattr(error, "stderr", None) or error
        raise SkepError(f"cannot create a key with openssl: {reason}") from error
