"""A joining node's key and signing request, kept on disk so that a retry joins the same node."""

from __future__ import annotations

from pathlib import Path

from pki.certificates import new_csr
from pki.keys import key_to_pem, new_key
from process.atomic_files import replace_file

_FILE = "joining.pem"
_REQUEST_BEGIN = b"-----BEGIN CERTIFICATE REQUEST-----"


def load_or_create_join_csr(directory: Path) -> tuple[bytes, bytes]:
    """Return the key and the CSR in PEM; the first call creates them."""
    path = directory / _FILE
    try:
        key, begin, rest = path.read_bytes().partition(_REQUEST_BEGIN)
    except FileNotFoundError:
        private = new_key()
        key, request = key_to_pem(private), new_csr(private)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(path, key + request)
        return key, request
    return key, begin + rest


def delete_join_csr(directory: Path) -> None:
    """Delete the key and the CSR, once the certificate is stored."""
    (directory / _FILE).unlink(missing_ok=True)
