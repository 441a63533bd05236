"""A policy, users and credentials that a test sets directly."""

from skep.api.access.principal import Principal, PrincipalKind
from skep.api.types.auth.access import (
    AccessPolicy,
    AccessScope,
    Credential,
    CredentialKind,
    Grant,
    User,
)

SCOPES = [
    AccessScope(Name="shop", Stacks=["web", "api"]),
    AccessScope(Name="web_admin"),
    AccessScope(Name="blog"),
]


def build_policy(*grants, **fields):
    """Return a policy with `SCOPES`. A grant is written `USER ROLE SCOPE ENTITLEMENT...`."""
    return AccessPolicy(Scopes=SCOPES, Grants=list(map(parse_grant, grants)), **fields)


def parse_grant(text):
    """Return the grant `USER ROLE SCOPE ENTITLEMENT...`; `@NAME` is a group."""
    subject, role, scope, *entitlements = text.split()
    user, group = ("", subject[1:]) if subject.startswith("@") else (subject, "")
    return Grant(User=user, Group=group, Role=role, Scope=scope, Entitlements=entitlements)


class FakeAccessSource:
    """Implements `AccessSource`."""

    def __init__(self, policy=None):
        self.policy = policy
        self.users = {}
        self.credentials = {}

    def log_in(self, name, *groups, kind=CredentialKind.TOKEN, expires_s=2**40):
        """Add a user with a credential; return the principal of a bearer token with its id."""
        self.users[name] = User(ID=name, Name=name, Groups=list(groups))
        self.credentials[name] = Credential(
            ID=name, Kind=kind, UserID=name, Created=0, Expires=expires_s
        )
        return Principal(PrincipalKind.TOKEN, credential_id=name)

    def get_policy(self):
        return self.policy

    def find_credential(self, credential_id):
        credential = self.credentials.get(credential_id)
        return credential and (credential, self.users[credential.UserID])

    def find_user(self, name):
        return self.users.get(name)
