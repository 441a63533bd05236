"""Store the node's TLS certificate and key on disk, and read the manager's encryption keys."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from skep.api.errors import Internal
from skep.api.swarm_errors import DamagedState
from skep.pki.certificate_files import CertificateFiles
from skep.pki.channels import Credentials
from skep.pki.join import delete_join_csr, load_or_create_join_csr
from skep.pki.keyring import KEY_FILE, KeyFile, read_key_file
from skep.process.tasks import finish_in_thread

T = TypeVar("T")


class DiskCertificates:
    """Implements `NodeCertificateStore` with the files in the node's swarm directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._files = CertificateFiles(directory)

    async def read_certificates(self) -> tuple[bytes, bytes] | None:
        """Return the root CAs and the node's certificate chain, or None if none is stored."""
        return await _run_in_thread(self._read_certificates)

    async def load(self, passphrase: bytes | None) -> Credentials:
        """Read the node's credentials."""
        return await _run_in_thread(lambda: self._files.load(passphrase))

    async def is_key_encrypted(self) -> bool:
        """Return whether the key is encrypted."""
        return await _run_in_thread(self._files.needs_passphrase)

    async def replace(self, credentials: Credentials, passphrase: bytes | None) -> None:
        """Replace the stored credentials, and delete the CSR of a pending join."""
        await _run_in_thread(lambda: self._replace(credentials, passphrase))

    async def replace_roots(self, roots: bytes) -> None:
        """Replace the trusted root CA certificates."""
        await _run_in_thread(lambda: self._files.replace_roots(roots))

    async def change_passphrase(self, old: bytes | None, new: bytes | None) -> None:
        """Re-encrypt the key with the `new` passphrase; None means unencrypted."""
        await _run_in_thread(lambda: self._files.change_passphrase(old, new))

    async def read_manager_keys(self) -> KeyFile | None:
        """Return the local manager's keys, still encrypted."""
        return await _run_in_thread(self._read_manager_keys)

    async def load_or_create_join_csr(self) -> tuple[bytes, bytes]:
        """Return the private key and the CSR for a join; both are stored to survive a crash."""
        return await _run_in_thread(lambda: load_or_create_join_csr(self._directory))

    def _read_certificates(self) -> tuple[bytes, bytes] | None:
        if not self._files.exist():
            return None
        try:
            self._files.needs_passphrase()
            return self._files.read_certificates()
        except FileNotFoundError as error:
            raise DamagedState(f"{error.filename} is missing") from error

    def _replace(self, credentials: Credentials, passphrase: bytes | None) -> None:
        self._files.replace(credentials, passphrase)
        delete_join_csr(self._directory)

    def _read_manager_keys(self) -> KeyFile | None:
        path = self._directory / KEY_FILE
        try:
            return read_key_file(path.read_bytes(), str(path))
        except FileNotFoundError:
            return None


async def _run_in_thread(work: Callable[[], T]) -> T:
    try:
        return await finish_in_thread(work)
    except OSError as error:
        raise Internal(
            f"cannot store the certificate: {error.filename}: {error.strerror}"
        ) from error
