"""The secret that describes a restic repository."""

import json

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from hypothesis import given
from hypothesis import strategies as st

from skep.api.backup_repository import describe_address, parse_location, parse_repository
from skep.api.errors import InvalidArgument
from skep.api.types.data.volume_steps import RepositoryAccess

S3 = (
    "RESTIC_REPOSITORY=s3:https://s3.example.com/backups\nRESTIC_PASSWORD=hunter2\n"
    "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b+c=\n"
)
S3_ACCESS = RepositoryAccess(
    Address="s3:https://s3.example.com/backups",
    Password="hunter2",
    Variables={"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "a/b+c="},
)
SFTP = "RESTIC_REPOSITORY=sftp:backup@nas:/srv/restic\nRESTIC_PASSWORD=hunter2\n"
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nMIIB+w==\n-----END CERTIFICATE-----\n"
HOSTS = "[nas]:2222,10.0.0.9 ssh-ed25519 AAAAC3Nz+/a\n|1|c2FsdA==|aGFzaA== ssh-rsa AAAAB3Nz= nas\n"


def create_key(key_format=serialization.PrivateFormat.OpenSSH, encryption=None):
    key = ed25519.Ed25519PrivateKey.generate()
    encryption = encryption or serialization.NoEncryption()
    return key.private_bytes(serialization.Encoding.PEM, key_format, encryption).decode()


KEY = create_key()


@pytest.mark.parametrize(
    "content",
    [
        S3.encode(),
        S3.replace("\n", "\r\n").encode("utf-8-sig"),
        S3.encode("utf-16"),
        S3.rstrip().encode(),
        ("#!/bin/sh\n\n" + S3.replace("RESTIC", "export RESTIC")).encode(),
        S3.replace("=hunter2", " = 'hunter2'  # in the safe").encode(),
        json.dumps(dict(line.split("=", 1) for line in S3.splitlines())).encode(),
    ],
)
def test_secret_is_read_as_people_save_it(content):
    assert parse_repository(content) == (S3_ACCESS, "")


def test_cluster_key_stays_out_of_the_access():
    assert parse_repository(f"{S3}SKEP_CLUSTER_KEY=other".encode()) == (S3_ACCESS, "other")


@pytest.mark.parametrize(
    "text",
    [
        f"{SFTP}{KEY}# nas:22 SSH-2.0-OpenSSH_9.2\n{HOSTS}{CERTIFICATE}",
        f"{CERTIFICATE}{HOSTS}{KEY}{SFTP}".replace("\n", "\r\n"),
        f'{SFTP}SKEP_SSH_KEY="{KEY}"\nSKEP_KNOWN_HOSTS="{HOSTS.strip()}"\n{CERTIFICATE}',
        f"{SFTP}SKEP_SSH_KEY={json.dumps(KEY)}\nSKEP_CA_CERTIFICATES='{CERTIFICATE}'\n{HOSTS}",
    ],
    ids=["appended", "crlf", "quoted", "escaped"],
)
def test_keys_and_hosts_are_appended_or_assigned(text):
    access, _ = parse_repository(text.encode())
    assert (access.SSHKey, access.KnownHosts, access.CACertificates) == (KEY, HOSTS, CERTIFICATE)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no variables"),
        ("RESTIC_REPOSITORY=/srv/backups", "does not set RESTIC_PASSWORD"),
        (f"{S3}RESTIC_PASSWORD_COMMAND=hunter2", "RESTIC_PASSWORD_COMMAND is not supported"),
        (f"{S3}LD_PRELOAD=hunter2", "LD_PRELOAD is not supported"),
        (f"{S3}hunter2==", "one of its variables is not supported"),
        (f"{S3}SKEP_CLUSTER_KEY=hunter2", "which workers get"),
        (f"{S3}RESTIC_PACK_SIZE=hunter2", "from 4 to 128"),
        (f"{S3}SKEP_SSH_KEY=/root/hunter2", "not in PEM format"),
        (f"{CERTIFICATE}{S3}hunter2 x", "line 8"),
        (S3.replace("hunter2", "hunter2$x"), "single quotes"),
        (S3.replace("=id", "="), "does not set AWS_ACCESS_KEY_ID"),
        (S3.replace("//", "//me:hunter2@"), "not a valid S3 address"),
        (SFTP + HOSTS, "needs a private key"),
        (SFTP + KEY, "ssh-keyscan"),
        (SFTP + KEY + create_key() + HOSTS, "several private keys"),
        (SFTP + HOSTS + KEY[:100], "line 5"),
    ],
    ids=lambda value: "key" if "BEGIN" in value else value[-30:],  # keys differ between runs
)
def test_error_names_the_fault_and_no_value(text, message):
    with pytest.raises(InvalidArgument, match=message) as raised:
        parse_repository(text.encode())
    assert "hunter2" not in raised.value.message


def test_key_with_a_passphrase_is_rejected():
    key = create_key(serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"x"))
    with pytest.raises(InvalidArgument, match="passphrase"):
        parse_repository(f"{SFTP}{key}{HOSTS}".encode())


@pytest.mark.parametrize(
    ("address", "kind", "url", "path"),
    [
        ("s3:s3.amazonaws.com/bucket/a", "s3", "https://s3.amazonaws.com:443", "bucket/a"),
        ("s3:http://[fd00::1]:9000/bucket", "s3", "http://[fd00::1]:9000", "bucket"),
        ("sftp:me@NAS:backups", "sftp", "sftp://nas:22", "backups"),
        ("sftp://me@nas:23//srv/a b", "sftp", "sftp://nas:23", "/srv/a b"),
        ("local:/mnt/backups", "folder", "", "/mnt/backups"),
        ("/mnt/backups", "folder", "", "/mnt/backups"),
    ],
)
def test_address_gives_kind_server_and_path(address, kind, url, path):
    location = parse_location(address)
    assert (location.kind, location.url, location.path) == (kind, url, path)
    assert describe_address(address) == address


@pytest.mark.parametrize(
    "address",
    [
        *("rclone:remote:path", "rest:https://me:pw@host/", "backups", "/", "/a/../etc", "/a\nb"),
        *("s3:https://host", "s3:ftp://host/bucket", "s3:host:70000/bucket"),
        *("sftp:-oProxyCommand=x:/a", "sftp://me:pw@nas/a", "sftp:me:pw@nas:/a", "sftp:nas:~/a"),
    ],
)
def test_other_addresses_are_rejected_and_never_shown(address):
    with pytest.raises(InvalidArgument, match="RESTIC_REPOSITORY"):
        parse_location(address)
    assert describe_address(address) == "(invalid address)"


@given(
    st.lists(
        st.sampled_from([S3, SFTP, HOSTS, *KEY.splitlines(keepends=True)]) | st.text(max_size=9)
    )
)
def test_any_text_gives_a_repository_or_a_clear_error(parts):
    try:
        shown = describe_address(parse_repository("".join(parts).encode())[0].Address)
    except InvalidArgument as error:
        shown = error.message
    assert "hunter2" not in shown


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("text", "literal", "interpreted"),
    [
        ("pa$$word", "pa$$word", "pa$word"),
        ("horse #7", "horse #7", "horse"),
        ("grün\xa0 ", "grün\xa0 ", "grün"),
        (r'"a\tb" # note', r"a\tb", "a\tb"),
        (r"'a\'b'", r"a\'b", "a'b"),
        (r"""' a$b$$ #"\n ' # note""", "", r' a$b$$ #"\n '),
        ("a#b'c\\=", "", "a#b'c\\="),
        ("${AWS_ACCESS_KEY_ID}", "", "id"),
    ],
)
def test_credentials_keep_their_bytes_beside_the_reading_of_env_files(
    text, literal, interpreted, encoding
):
    secret = f"{S3}RESTIC_PASSWORD={text}\r\nexport AWS_SESSION_TOKEN = {text}"

    access, _ = parse_repository(secret.encode(encoding))

    assert (access.LiteralPassword, access.Password) == (literal, interpreted)
    assert access.LiteralVariables.get("AWS_SESSION_TOKEN", "") == literal


def test_password_that_json_takes_for_a_number_keeps_its_digits():
    access, _ = parse_repository(b'{"RESTIC_REPOSITORY": "/mnt", "RESTIC_PASSWORD": 12e3 }')

    assert access.LiteralPassword == "12e3"
