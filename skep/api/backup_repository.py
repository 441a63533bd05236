"""Parse the secret that describes a restic repository.

The secret is an env file with restic's variables. PEM blocks and lines of known hosts may follow,
as `cat` and `ssh-keyscan` append them. Errors never quote a value.

Compose's rules change `$$`, backslashes, ` #` and trailing blanks in a value. So a credential has
up to two readings, and the node uses the one that opens the repository.
"""

from __future__ import annotations

import base64
import re
from contextlib import suppress
from enum import StrEnum
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from skep.api.env_files import decode_text, map_literal_values, parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.types.data.volume_steps import RepositoryAccess

CLUSTER_KEY_VARIABLE: Final = "SKEP_CLUSTER_KEY"
_LIMIT_BYTES: Final = 512 << 10

_S3_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_S3_CREDENTIALS: Final = (*_S3_KEYS, "AWS_SESSION_TOKEN")
# None of these runs a command or names a file of the node.
_PASSED_VARIABLES: Final = (
    *_S3_CREDENTIALS,
    "AWS_DEFAULT_REGION",
    "RESTIC_COMPRESSION",
    "RESTIC_PACK_SIZE",
)
_OWN_VARIABLES: Final = (
    "RESTIC_REPOSITORY",
    "RESTIC_PASSWORD",
    "AWS_REGION",
    CLUSTER_KEY_VARIABLE,
    "SKEP_CA_CERTIFICATES",
    "SKEP_SSH_KEY",
    "SKEP_KNOWN_HOSTS",
)
_REMEDIES: Final = {
    "RESTIC_REPOSITORY_FILE": "set RESTIC_REPOSITORY",
    "RESTIC_PASSWORD_FILE": "set RESTIC_PASSWORD",
    "RESTIC_PASSWORD_COMMAND": "set RESTIC_PASSWORD",
    "RESTIC_CACERT": "append the CA's certificate to the secret",
    "AWS_ENDPOINT_URL": "write the server into RESTIC_REPOSITORY, as s3:https://HOST/BUCKET",
}
_VARIABLE_NAME: Final = re.compile(r"[A-Z]{2,12}(?:_[A-Z0-9]{1,16}){1,6}")

_PEM_BLOCK: Final = re.compile(
    r"^[ \t]*-----BEGIN (?P<type>[A-Z ]{1,40})-----[ \t]*\n"
    r"(?:[\w+/=:, \t\n]|-(?!-)|(?!))*+-----END (?P=type)-----[ \t]*$",
    re.MULTILINE | re.ASCII,
)
_KNOWN_HOST: Final = re.compile(
    r"^[ \t]*+(?:@(?:cert-authority|revoked) ++)?(?:\|1\|[\w+/=|]++|[\w.,:*?!\[\]-]++)[ \t]++"
    r"(?:ssh|ecdsa|sk)-[\w@.-]++[ \t]++AAAA[\w+/=]++(?:[ \t][^\n'\"]*+)?$",
    re.MULTILINE | re.ASCII,
)

_HOST: Final = r"(?P<host>\w[\w.-]{0,252}|\[[0-9a-fA-F:.]{2,45}\])"
_PORT: Final = r"(?::(?P<port>[0-9]{1,5}))?"
_USER: Final = r"(?:(?P<user>\w[\w.@+-]{0,127})@)?"
_S3_ADDRESS: Final = re.compile(
    rf"s3:(?:(?P<scheme>https?)://|//)?{_HOST}{_PORT}/(?P<path>\w[^?#]*)", re.ASCII
)
_SFTP_ADDRESSES: Final = (
    re.compile(rf"sftp://{_USER}{_HOST}{_PORT}/(?P<path>[^?#~][^?#]*)", re.ASCII),
    re.compile(rf"sftp:{_USER}(?P<host>\w[\w.-]{{0,252}})(?P<port>):(?P<path>[^~@][^@]*)", re.A),
)


class RepositoryKind(StrEnum):
    """Where a repository is stored."""

    S3 = "s3"
    SFTP = "sftp"
    FOLDER = "folder"


class RepositoryLocation(NamedTuple):
    """The parts of a repository's address. A folder has no host, and only S3 has a scheme."""

    kind: RepositoryKind
    path: str
    host: str = ""
    port: int = 0
    user: str = ""
    scheme: str = ""

    @property
    def url(self) -> str:
        """The server as a URL, for the rules of outbound calls; "" for a folder."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme or self.kind}://{host}:{self.port}" if host else ""


def parse_repository(data: bytes) -> tuple[RepositoryAccess, str]:
    """Return the repository that a secret describes, and its cluster key or "".

    Errors:  InvalidArgument. Its message does not name the secret.
    """
    if len(data) > _LIMIT_BYTES:
        raise InvalidArgument(f"it is larger than {_LIMIT_BYTES} bytes")
    text = decode_text(data)
    content = _blank(_KNOWN_HOST, _blank(_PEM_BLOCK, text)).encode()
    variables = parse_env_secret(content)
    literals = {
        name: value
        for name, value in map_literal_values(decode_text(content)).items()
        if value != variables[name] and "\0" not in value
    }
    _check_names(variables)
    for name in ("RESTIC_REPOSITORY", "RESTIC_PASSWORD"):
        if not variables.get(name):
            raise InvalidArgument(f"it does not set {name}")
    if region := variables.get("AWS_REGION"):
        variables.setdefault("AWS_DEFAULT_REGION", region)
    certificates, key = _collect_pem_blocks(text, variables)
    access = RepositoryAccess(
        Address=variables["RESTIC_REPOSITORY"],
        Password=variables["RESTIC_PASSWORD"],
        Variables={name: variables[name] for name in _PASSED_VARIABLES if variables.get(name)},
        LiteralPassword=literals.get("RESTIC_PASSWORD", ""),
        LiteralVariables={name: literals[name] for name in _S3_CREDENTIALS if name in literals},
        CACertificates=certificates,
        SSHKey=key,
        KnownHosts=_collect_known_hosts(text, variables),
    )
    _check_credentials(access)
    _check_tuning(access.Variables)
    cluster_key = variables.get(CLUSTER_KEY_VARIABLE, "")
    if cluster_key and cluster_key in (access.Password, access.LiteralPassword):
        raise InvalidArgument(
            f"{CLUSTER_KEY_VARIABLE} equals RESTIC_PASSWORD, which workers get: choose another key"
        )
    return access, cluster_key


def hash_repository(access: RepositoryAccess) -> str:
    """Return a hash of a repository's address and credentials, by which to compare two secrets."""
    access = msgspec.structs.replace(access, LiteralPassword="", LiteralVariables={})
    return sha256(msgspec.json.encode(access, order="sorted")).hexdigest()


def parse_location(address: str) -> RepositoryLocation:
    """Return the kind, host and path of a repository's address. Errors: InvalidArgument."""
    if len(address) > 1024 or not address.isprintable():
        raise InvalidArgument("RESTIC_REPOSITORY is too long, or has a control character")
    if address.startswith("s3:"):
        if match := _S3_ADDRESS.fullmatch(address):
            scheme = match["scheme"] or "https"
            host, port = _read_server(match, 443 if scheme == "https" else 80)
            return RepositoryLocation(RepositoryKind.S3, match["path"], host, port, scheme=scheme)
        raise InvalidArgument(
            "RESTIC_REPOSITORY is not a valid S3 address: write s3:https://HOST/BUCKET, and put "
            "the keys into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        )
    if address.startswith("sftp:"):
        for pattern in _SFTP_ADDRESSES:
            if match := pattern.fullmatch(address):
                host, port = _read_server(match, 22)
                user = match["user"] or ""
                return RepositoryLocation(RepositoryKind.SFTP, match["path"], host, port, user)
        raise InvalidArgument(
            "RESTIC_REPOSITORY is not a valid SFTP address: write sftp:USER@HOST:/PATH or "
            "sftp://USER@HOST:PORT//PATH, without a password or ~"
        )
    path = address.removeprefix("local:")
    if not path.startswith("/") or not path.strip("/.") or ".." in path.split("/"):
        raise InvalidArgument(
            "RESTIC_REPOSITORY must be s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH, or the "
            "absolute path of a folder, without `..`"
        )
    return RepositoryLocation(RepositoryKind.FOLDER, path)


def describe_address(address: str) -> str:
    """Return an address for messages. A valid one has no credentials, and no other is shown."""
    try:
        parse_location(address)
    except InvalidArgument:
        return "(invalid address)"
    return address


def _read_server(match: re.Match[str], default_port: int) -> tuple[str, int]:
    port = int(match["port"] or default_port)
    if not 0 < port < 65536:
        raise InvalidArgument("the port in RESTIC_REPOSITORY must be from 1 to 65535")
    return match["host"].strip("[]").lower(), port


def _blank(pattern: re.Pattern[str], text: str) -> str:
    """Remove the matches of a pattern, and keep the numbers of the other lines."""
    return pattern.sub(lambda match: "\n" * match[0].count("\n"), text)


def _check_names(variables: dict[str, str]) -> None:
    allowed = (*_OWN_VARIABLES, *_PASSED_VARIABLES)
    for name in variables:
        if name not in allowed:
            # Other text before a `=` may be part of a key.
            shown = name if _VARIABLE_NAME.fullmatch(name) else "one of its variables"
            remedy = _REMEDIES.get(name, f"use only {', '.join(sorted(allowed))}")
            raise InvalidArgument(f"{shown} is not supported: {remedy}")


def _collect_pem_blocks(text: str, variables: dict[str, str]) -> tuple[str, str]:
    """Return the CA certificates and the SSH key."""
    matches = list(_PEM_BLOCK.finditer(text))
    for name in ("SKEP_CA_CERTIFICATES", "SKEP_SSH_KEY"):
        if value := variables.get(name, "").replace("\r\n", "\n"):
            if "-----" in _blank(_PEM_BLOCK, value) or "-----" not in value:
                raise InvalidArgument(f"{name} is not in PEM format, with its line breaks")
            matches += _PEM_BLOCK.finditer(value)
    certificates: dict[str, None] = {}
    keys: set[str] = set()
    for match in matches:
        block = "".join(f"{line.strip()}\n" for line in match[0].splitlines())
        if match["type"] == "CERTIFICATE":
            certificates[block] = None
        elif match["type"].endswith("PRIVATE KEY"):
            keys.add(block)
        else:
            raise InvalidArgument("a PEM block is neither a certificate nor a private key")
    if len(keys) > 1:
        raise InvalidArgument("it has several private keys: keep only the one for SFTP")
    return "".join(certificates), "".join(keys)


def _collect_known_hosts(text: str, variables: dict[str, str]) -> str:
    lines = [match[0] for match in _KNOWN_HOST.finditer(text)]
    for line in variables.get("SKEP_KNOWN_HOSTS", "").splitlines():
        if _KNOWN_HOST.fullmatch(line):
            lines.append(line)
        elif line.strip() and not line.lstrip().startswith("#"):
            raise InvalidArgument("SKEP_KNOWN_HOSTS is not in the format of `ssh-keyscan`")
    return "".join(f"{line.strip()}\n" for line in dict.fromkeys(lines))


def _check_credentials(access: RepositoryAccess) -> None:
    kind = parse_location(access.Address).kind
    if kind is RepositoryKind.S3:
        # Without keys, restic would use the node's own: its files, or its cloud's role.
        if missing := [name for name in _S3_KEYS if name not in access.Variables]:
            raise InvalidArgument(f"it does not set {' and '.join(missing)}, which S3 needs")
    elif kind is RepositoryKind.SFTP:
        if not access.SSHKey:
            raise InvalidArgument("SFTP needs a private key: append its file to the secret")
        if _is_encrypted(access.SSHKey):
            raise InvalidArgument("the SSH key has a passphrase: remove it with `ssh-keygen -p`")
        if not access.KnownHosts:
            raise InvalidArgument(
                "SFTP needs the server's host key: append the output of `ssh-keyscan HOST` to "
                "the secret"
            )


def _is_encrypted(key: str) -> bool:
    header, first_line, *_ = key.splitlines()
    if "OPENSSH" in header:
        with suppress(ValueError):
            return b"none" not in base64.b64decode(first_line[:32])  # the cipher's name
    return "ENCRYPTED" in header + first_line


def _check_tuning(variables: dict[str, str]) -> None:
    if variables.get("RESTIC_COMPRESSION", "auto") not in ("auto", "off", "max"):
        raise InvalidArgument("RESTIC_COMPRESSION must be auto, off or max")
    if variables.get("RESTIC_PACK_SIZE", "16") not in map(str, range(4, 129)):
        raise InvalidArgument("RESTIC_PACK_SIZE must be a number of MiB from 4 to 128")
