"""A node's certificate files are replaced atomically, even if the writer is killed."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from skep.pki.certificate_files import DIRECTORY, CertificateFiles
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate, UnusableKey
from tests.support.authority import Authority
from tests.support.kill import killed_at_every_stage

NODE = Identity("node1", CertificateRole.WORKER, "cluster1")
SECRET = b"s" * 32


def new_credentials() -> Credentials:
    """Return credentials from a new CA."""
    root = Authority()
    return root.issue(NODE).credentials(root.certificate)


@pytest.fixture
def files(tmp_path: Path) -> CertificateFiles:
    """Return an empty certificate directory."""
    return CertificateFiles(tmp_path)


def test_saved_credentials_are_loaded(files: CertificateFiles) -> None:
    assert not files.exist()
    credentials = new_credentials()

    files.replace(credentials)

    assert files.exist()
    assert credentials == files.load()


def test_load_fails_without_files(files: CertificateFiles) -> None:
    with pytest.raises(FileNotFoundError):
        files.load()


def test_key_is_readable_by_owner_only(files: CertificateFiles, tmp_path: Path) -> None:
    files.replace(new_credentials())

    directory = tmp_path / DIRECTORY

    assert stat.S_IMODE((directory / "node.key").stat().st_mode) == 0o600
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700


def test_encrypted_key_needs_its_passphrase(files: CertificateFiles, tmp_path: Path) -> None:
    credentials = new_credentials()
    files.replace(credentials, SECRET)

    assert files.needs_passphrase()
    assert credentials == files.load(SECRET)
    for wrong in (None, b"w" * 32):
        with pytest.raises(UnusableKey):
            files.load(wrong)
    assert credentials.key not in (tmp_path / DIRECTORY / "node.key").read_bytes()


@pytest.mark.parametrize("passphrases", [(None, SECRET), (SECRET, None), (SECRET, b"o" * 32)])
def test_change_passphrase_keeps_credentials(
    files: CertificateFiles, passphrases: tuple[bytes | None, bytes | None]
) -> None:
    old, new = passphrases
    credentials = new_credentials()
    files.replace(credentials, old)

    files.change_passphrase(old, new)

    assert credentials == files.load(new)


def test_version_changes_with_every_write(files: CertificateFiles) -> None:
    credentials = new_credentials()

    files.replace(credentials)
    first = files.version()
    files.replace(new_credentials())
    second = files.version()
    files.replace_roots(credentials.roots)

    assert len({first, second, files.version()}) == 3


def test_key_of_another_certificate_is_refused(files: CertificateFiles, tmp_path: Path) -> None:
    files.replace(new_credentials())
    (tmp_path / DIRECTORY / "node.key").write_bytes(new_credentials().key)

    with pytest.raises(UnusableKey, match="is not the key of"):
        files.load()


@pytest.mark.parametrize(
    ("name", "error"),
    [("node.key", UnusableKey), ("node.crt", BadCertificate), ("root.crt", BadCertificate)],
)
def test_damaged_file_is_refused(
    files: CertificateFiles, tmp_path: Path, name: str, error: type[Exception]
) -> None:
    files.replace(new_credentials())
    (tmp_path / DIRECTORY / name).write_bytes(b"\0" * 100)

    with pytest.raises(error):
        files.load()


def test_invalid_roots_are_rejected(files: CertificateFiles) -> None:
    credentials = new_credentials()
    files.replace(credentials)

    with pytest.raises(BadCertificate):
        files.replace_roots(b"garbage")
    assert credentials == files.load()


@pytest.mark.slow
@pytest.mark.parametrize("passphrase", [None, SECRET])
def test_kill_at_any_stage_leaves_old_or_new_credentials(
    files: CertificateFiles, passphrase: bytes | None
) -> None:
    outcomes = set()
    current = new_credentials()
    files.replace(current, passphrase)
    replacement = new_credentials()

    for _ in killed_at_every_stage(lambda: files.replace(replacement, passphrase)):
        loaded = files.load(passphrase)
        assert loaded in (current, replacement)
        outcomes.add(loaded == replacement)
        files.replace(current, passphrase)

    assert outcomes == {False, True}
    assert replacement == files.load(passphrase)


def test_first_certificate_is_written_atomically(tmp_path: Path) -> None:
    credentials = new_credentials()
    for stage in killed_at_every_stage(
        lambda: CertificateFiles(tmp_path / "x").replace(credentials)
    ):
        files = CertificateFiles(tmp_path / "x")
        if files.exist():
            assert credentials == files.load()
        files.remove()
        assert stage < 100
