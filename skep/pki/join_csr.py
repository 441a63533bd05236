"""A joining node's key and CSR, stored on disk so that a retried join gets the same node id."""

from __future__ import annotations

from pathlib import Path

from skep.pki.certificates import new_csr
from skep.pki.keys import key_to_pem, new_key
from skep.process.atomic_files import replace_file

_FILE = "joining.pem"
_CSR_PEM_HEADER = b"-----BEGIN CERTIFICATE REQUEST-----"


def load_or_create_join_csr(directory: Path) -> tuple[bytes, bytes]:
    """Return the key and the CSR in PEM; the first call creates them."""
    path = directory / _FILE
    try:
        key, csr_header, csr_body = path.read_bytes().partition(_CSR_PEM_HEADER)
    except FileNotFoundError:
        private_key = new_key()
        key, csr = key_to_pem(private_key), new_csr(private_key)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(path, key + csr)
        return key, csr
    return key, csr_header + csr_body


def delete_join_csr(directory: Path) -> None:
    """Delete the key and the CSR, once the certificate is stored."""
    (directory / _FILE).unlink(missing_ok=True)
