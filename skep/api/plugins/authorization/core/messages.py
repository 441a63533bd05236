"""Build the messages for authorization plugins: the user, URI, headers and body.

Bodies are sent with their keys normalized as the daemon reads them, and without credentials.

Source: Docker's documentation, "Access authorization plugin".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final
from urllib.parse import quote

import msgspec
from msgspec import Struct, field

from skep.api.access.credentials import hide_tokens
from skep.api.access.operation import AccessLevel, Operation
from skep.api.access.principal import SERVICE_PREFIX, Principal, PrincipalKind
from skep.api.errors import InvalidArgument
from skep.api.go_json import describe_json_error, get_normalizer
from skep.api.json_keys import check_value_count, strip_ports
from skep.api.types.configs import ConfigSpec
from skep.api.types.containers import (
    ContainerConfig,
    ContainerCreateRequest,
    ContainerUpdateRequest,
)
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.deploys.promotion import PromotionRequest
from skep.api.types.deploys.sealed_secrets import ResealRequest, SealRequest
from skep.api.types.deploys.stacks import StackDeployRequest
from skep.api.types.exec import ExecCreateRequest, ExecStartRequest
from skep.api.types.networks import (
    NetworkConnectRequest,
    NetworkCreateRequest,
    NetworkDisconnectRequest,
)
from skep.api.types.nodes import NodeSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmInitRequest, SwarmJoinRequest, SwarmSpec
from skep.api.types.volumes import VolumeCreateRequest
from skep.api.versions import Version, format_version

_WITHHELD_HEADERS: Final = frozenset(
    {
        b"authorization",
        b"cookie",
        b"proxy-authorization",
        b"set-cookie",
        b"x-registry-auth",
        b"x-registry-config",
    }
)
# These headers are withheld too: they may carry a backup key or a forged principal.
_SKEP_HEADER_PREFIX: Final = b"skep-"
_VERSION_PREFIX: Final = re.compile(rb"/+v[0-9]")
_SAFE_PATH_CHARACTERS: Final = "/:@!$&'*+(),;=~"

UPLOADS: Final = frozenset(
    {"ImageBuild", "ImageCreate", "ImageLoad", "PluginCreate", "PutContainerArchive"}
)
"""The operations whose body is an archive of any size."""

BODY_TYPES: Final[dict[str, type]] = {
    "ConfigCreate": ConfigSpec,
    "ConfigUpdate": ConfigSpec,
    "ContainerCreate": ContainerCreateRequest,
    "ContainerExec": ExecCreateRequest,
    "ContainerUpdate": ContainerUpdateRequest,
    "ExecStart": ExecStartRequest,
    "ImageCommit": ContainerConfig,
    "NetworkConnect": NetworkConnectRequest,
    "NetworkCreate": NetworkCreateRequest,
    "NetworkDisconnect": NetworkDisconnectRequest,
    "NodeUpdate": NodeSpec,
    "SecretCreate": SecretSpec,
    "SecretPlan": ContentVersion,
    "SecretRotate": ContentVersion,
    "SecretUpdate": SecretSpec,
    "SecretVariablePlan": ContentVersion,
    "SecretVariableRotate": ContentVersion,
    "ServiceCreate": ServiceSpec,
    "ServiceUpdate": ServiceSpec,
    "StackDeploy": StackDeployRequest,
    "StackImagePromote": PromotionRequest,
    "StackPlan": StackDeployRequest,
    "StackReseal": ResealRequest,
    "StackSeal": SealRequest,
    "SwarmInit": SwarmInitRequest,
    "SwarmJoin": SwarmJoinRequest,
    "SwarmUpdate": SwarmSpec,
    "VolumeCreate": VolumeCreateRequest,
}

WITHHELD_REQUESTS: Final = frozenset(
    {"ClusterRepositoryRestore", "ClusterRestore", "ImagePush", "SwarmUnlock", "SystemAuth"}
    | {"VolumeStep"}
)
_WITHHELD_RESPONSES: Final = frozenset({"SwarmInspect", "SystemAuth"})
_CREDENTIAL_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    ContentVersion: ("Data",),
    SealRequest: ("Values",),
    SecretSpec: ("Data",),
    StackDeployRequest: ("RegistryAuth", "Spec.Secrets.Data"),
    SwarmInitRequest: ("Spec.CAConfig.SigningCAKey",),
    SwarmJoinRequest: ("JoinToken",),
    SwarmSpec: ("CAConfig.SigningCAKey",),
}


class AuthorizationRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A client's request and, in the second call, its response. Certificates are in PEM."""

    User: str = ""
    UserAuthNMethod: str = ""
    RequestMethod: str
    RequestUri: str
    RequestBody: bytes = b""
    RequestHeaders: dict[str, str] = field(default_factory=dict)
    RequestPeerCertificates: list[bytes] = field(default_factory=list)
    ResponseStatusCode: int = 0
    ResponseBody: bytes = b""
    ResponseHeaders: dict[str, str] = field(default_factory=dict)


class AuthorizationResponse(Struct, frozen=True):
    """A plugin's decision, with the reason for a denial."""

    Allow: bool = False
    Msg: str = ""


def describe_user(principal: Principal, login_name: str) -> tuple[str, str]:
    """Return `User` and `UserAuthNMethod`. As in Docker, unix socket clients have neither."""
    match principal.kind:
        case PrincipalKind.CERTIFICATE:
            return principal.name, "TLS"
        case PrincipalKind.LOGIN if login_name:
            return login_name, "TLS"
        case PrincipalKind.TOKEN if login_name:
            return login_name, "token"
        case PrincipalKind.SERVICE:
            return SERVICE_PREFIX + principal.name, "socket"
        case _:
            return "", ""


def build_uri(raw_path: bytes | None, version: Version, path: str, query: bytes) -> str:
    """Return the normalized URI used for routing, so that URL encoding cannot bypass a rule.

    raw_path: the path as the client sent it; None if another process forwarded the request.
    """
    has_version = raw_path is None or _VERSION_PREFIX.match(raw_path)
    prefix = f"/v{format_version(version)}" if has_version else ""
    suffix = f"?{query.decode('latin-1')}" if query else ""
    return hide_tokens(prefix + quote(path, safe=_SAFE_PATH_CHARACTERS) + suffix)


def redact_headers(headers: Iterable[tuple[bytes, bytes]]) -> dict[str, str]:
    """Return the headers without credentials. If one is repeated, keep the first, as routes do."""
    selected: dict[str, str] = {}
    for name, value in headers:
        if name not in _WITHHELD_HEADERS and not name.startswith(_SKEP_HEADER_PREFIX):
            selected.setdefault(name.decode("latin-1").title(), value.decode("latin-1"))
    return selected


def prepare_request_body(operation: Operation | None, raw: bytes) -> bytes:
    """Return the normalized, redacted request body for plugins; b"" if it is withheld.

    Errors:  InvalidArgument if it is malformed, so that no plugin has to guess its meaning.
    """
    if (
        operation is None
        or operation.name in WITHHELD_REQUESTS
        or operation.level is AccessLevel.PUBLIC
    ):
        return b""
    if (body_type := BODY_TYPES.get(operation.name)) is None:
        return raw
    check_value_count(strip_ports(raw) if has_ports(operation) else raw)
    try:
        document = get_normalizer(body_type)(msgspec.json.decode(raw))
        for path in _CREDENTIAL_FIELDS.get(body_type, ()):
            _remove_field(document, path)
        return msgspec.json.encode(document)
    except RecursionError as error:
        raise InvalidArgument("invalid JSON: exceeded max depth") from error
    except (msgspec.MsgspecError, ValueError) as error:
        raise InvalidArgument(describe_json_error(raw, str(error))) from error


def has_ports(operation: Operation | None) -> bool:
    """Return whether an operation's body is a container config, which may list ports."""
    return operation is not None and operation.name in {"ContainerCreate", "ImageCommit"}


def may_show_response(operation: Operation | None) -> bool:
    """Return whether the body of an operation's response is free of tokens and keys."""
    return operation is not None and not (
        operation.action == "reveal"
        or operation.resource == "access"
        or operation.name in _WITHHELD_RESPONSES
    )


def _remove_field(value: Any, path: str) -> None:
    key, _, rest = path.partition(".")
    if isinstance(value, list):
        for item in value:
            _remove_field(item, path)
    elif isinstance(value, dict) and rest:
        _remove_field(value.get(key), rest)
    elif isinstance(value, dict):
        value.pop(key, None)
