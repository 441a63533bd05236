"""The access policy, with its scopes, roles and grants; users; and related API responses."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.stack_patterns import SCOPE_PATTERN_END, covers_stack, find_entry
from skep.api.types.auth.providers import Provider


class Entitlement(StrEnum):
    """The permission to use a group of fields that can grant root access to a node."""

    HOST_PATHS = "host-paths"
    PRIVILEGED = "privileged"
    SECURITY_OPTIONS = "security-options"
    HOST_NAMESPACES = "host-namespaces"
    DEVICES = "devices"
    NO_LIMITS = "no-limits"
    HOST_NETWORKING = "host-networking"
    DAEMON_REQUESTS = "daemon-requests"  # a daemon or manager connects to a user-chosen address
    ALL_IMAGES = "all-images"


class Quota(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Limits on a scope's tasks and stacks; None is unlimited. `Memory` is a size, as in `8g`."""

    CPUs: float | None = None
    Memory: str | None = None
    Tasks: int | None = None
    Stacks: int | None = None


class AccessScope(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A set of stacks, and the external resources that they may use.

    Stacks:      names, or patterns such as `shop-pr-*`; by default the stack with the scope's name.
                 A stack is in at most one scope.
    Nodes:       placement constraints, all of which must hold.
    Managers:    whether the scope's tasks, containers and builds may run on managers.
    Hosts:       host names of the HTTP gateway; `*.DOMAIN` matches subdomains.
    Ports:       published ports and ranges, as in `8000-8099`.
    VaultPaths:  paths in Vault; `PATH/*` matches the paths below PATH.
    HostPaths:   exact sources of bind mounts; `PATH:ro` allows only read-only mounts.
    Images:      repositories that the scope may tag, build and remove, besides those named after
                 its stacks.
    Networks, Secrets, Configs, Volumes: the names of unowned objects that the scope may use.
    ID:          `NAME@RANDOM`; "" for a scope that is older than release 0.5.0.
    InheritedStacks:  the patterns, and the stacks that were in another scope before. Managers set
                 this field and `ID`, ignore both in requests, and omit both from responses.
    """

    Name: str
    Stacks: list[str] = field(default_factory=list)
    Quota: Quota | None = None
    Nodes: list[str] = field(default_factory=list)
    Managers: bool = False
    Hosts: list[str] = field(default_factory=list)
    Ports: list[str] = field(default_factory=list)
    VaultPaths: list[str] = field(default_factory=list)
    HostPaths: list[str] = field(default_factory=list)
    Images: list[str] = field(default_factory=list)
    Networks: list[str] = field(default_factory=list)
    Secrets: list[str] = field(default_factory=list)
    Configs: list[str] = field(default_factory=list)
    Volumes: list[str] = field(default_factory=list)
    ID: str = ""
    InheritedStacks: list[str] = field(default_factory=list)

    @property
    def identity(self) -> str:
        """Marks the scope's data. A later scope with the same name has another identity."""
        return self.ID or self.Name

    @property
    def stacks(self) -> list[str]:
        """The scope's stack names and patterns."""
        return self.Stacks or [self.Name]

    @property
    def first_stack(self) -> str:
        """The owner of new objects that specify no stack: `pr-default` for the pattern `pr-*`."""
        entry = self.stacks[0]
        return f"{entry[:-1]}default" if entry.endswith(SCOPE_PATTERN_END) else entry

    @property
    def has_patterns(self) -> bool:
        """Whether the scope owns stacks by pattern."""
        return any(entry.endswith(SCOPE_PATTERN_END) for entry in self.Stacks)

    def owns(self, stack: str) -> bool:
        """Return whether a stack is in the scope."""
        return covers_stack(self.stacks, stack)

    def has_inherited(self, stack: str) -> bool:
        """Return whether one of the scope's stacks may have a past that is not the scope's."""
        return find_entry(self.stacks, stack) in self.InheritedStacks


def get_scope_name(identity: str) -> str:
    """Return the name of the scope with an identity, which may have been removed."""
    return identity.partition("@")[0]


class RoleRule(Struct, frozen=True, kw_only=True):
    """Allows the listed verbs on the listed object kinds; `*` matches any verb or kind."""

    Verbs: list[str]
    Kinds: list[str]


class AccessRole(Struct, frozen=True, kw_only=True):
    """A named set of permissions."""

    Name: str
    Rules: list[RoleRule]


class Grant(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Gives a user or a group a role in a scope, or in the whole cluster if the scope is `*`."""

    User: str = ""
    Group: str = ""
    Role: str
    Scope: str
    Entitlements: list[Entitlement] = field(default_factory=list)


class AccessPolicy(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The permissions of all users. Access control is enabled while the cluster has a policy."""

    Scopes: list[AccessScope] = field(default_factory=list)
    Roles: list[AccessRole] = field(default_factory=list)
    Grants: list[Grant] = field(default_factory=list)
    Providers: list[Provider] = field(default_factory=list)


class User(Struct, frozen=True, kw_only=True):
    """A person or a program that can log in.

    ID:      random, so that a later user with the same name does not inherit the credentials.
    Name:    `NAME` if an administrator created the user, else `PROVIDER:NAME`.
    Groups:  set by an administrator, or reported by the provider at the last login.
    Issuer, Subject: identify the user at an OpenID Connect provider.
    """

    ID: str
    Name: str
    Groups: list[str] = field(default_factory=list)
    Issuer: str = ""
    Subject: str = ""


class CredentialKind(StrEnum):
    """The kinds of credential with which a user authenticates."""

    CERTIFICATE = "certificate"
    TOKEN = "token"  # noqa: S105 - not a password
    ONE_TIME_TOKEN = "one-time-token"  # noqa: S105 - valid for a single login
    SESSION = "session"  # a token issued at login to a client that cannot use a certificate


class Credential(Struct, frozen=True, kw_only=True):
    """A certificate or token that the cluster has issued. Removing it revokes it.

    ID:       the SHA-256 of the token, or of the certificate in DER, in hex.
    Expires:  in seconds since the epoch, as is `Created`.
    ParentID: the credential used to obtain this credential. Revoking a parent revokes its children.
    """

    ID: str
    Kind: CredentialKind
    UserID: str
    Created: int
    Expires: int
    Description: str = ""
    ParentID: str = ""


class AccessChange(Struct, frozen=True, kw_only=True):
    """The result of a policy change.

    Changes: a line for each scope, role, grant or provider: `+` added, `-` removed, `~` changed.
    Handovers: the warnings about data that a scope gets, if the user should confirm them.
    """

    Changes: list[str] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
    Handovers: list[str] = field(default_factory=list)


class ScopeStatus(Struct, frozen=True, kw_only=True):
    """A scope, and the usage that counts against its quota."""

    Name: str
    Scope: AccessScope
    Tasks: int
    NanoCPUs: int
    MemoryBytes: int
    Stacks: int = 0


class WhoAmI(Struct, frozen=True, kw_only=True):
    """The caller's identity, and its permissions under the access policy.

    Method:          how the user was identified, such as `unix-user`, `login` or `token`.
    Expires:         when the credential expires, in seconds since the epoch; 0 if it does not.
    IsUnrestricted:  the user is an administrator, or the cluster has no policy.
    Rights:          the allowed verbs, by scope and object kind; scope `*` is the whole cluster.
    """

    User: str
    Groups: list[str]
    Method: str
    Expires: int
    HasPolicy: bool
    IsUnrestricted: bool
    Grants: list[Grant]
    Rights: dict[str, dict[str, list[str]]]


class AccessDecision(Struct, frozen=True, kw_only=True):
    """The result of a permission check. `Reason` names the missing permission."""

    IsAllowed: bool
    Reason: str = ""
