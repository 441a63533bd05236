"""Create an administrator who can log in, and the access policy that logins need."""

from __future__ import annotations

from typing import Final

from skep.api.access.identity import UNIX_PREFIX
from skep.api.errors import Conflict
from skep.api.types.auth.access import AccessChange, AccessPolicy, Grant, WhoAmI
from skep.api.types.auth.api_port import ApiPortState, ApiPortStatus
from skep.api.types.auth.logins import TokenResponse, TokenSpec, UserSpec, UserStatus
from skep.client.connection.api_client import ApiClient
from skep.client.output.terminal import print_lines, print_warnings

_PATH: Final = "/cluster/access"
_NEW_POLICY_NOTICE: Final = "The cluster now has an access policy: all but root need a grant."
_SOCKET_GROUP: Final = f"{UNIX_PREFIX}docker"


def create_admin(api: ApiClient, status: ApiPortStatus, name: str) -> TokenResponse:
    """Make a user an administrator, and return a one-time token. A repeated call is harmless.

    A new policy keeps the rights of the caller, and of the group that may open the nodes' sockets.
    """
    if not status.HasPolicy:
        _check_no_other_clients(status)
    if name not in {user.Name for user in api.get(f"{_PATH}/users", list[UserStatus])}:
        api.call("POST", f"{_PATH}/users", body=UserSpec(Name=name))
    grant = Grant(User=name, Role="admin", Scope="*")
    if not status.HasPolicy:
        policy = AccessPolicy(Grants=[grant, *_list_present_admins(api)])
        change = api.post(_PATH, AccessChange, body=policy)
        print_lines([_NEW_POLICY_NOTICE])
    else:
        change = api.post(f"{_PATH}/grants/create", AccessChange, body=grant)
    print_lines(change.Changes)
    print_warnings(change.Warnings)
    return api.post(f"{_PATH}/tokens", TokenResponse, body=TokenSpec(User=name, OneTime=True))


def _check_no_other_clients(status: ApiPortStatus) -> None:
    if nodes := [n.Hostname for n in status.Nodes if n.State is ApiPortState.OWN_SETTINGS]:
        raise Conflict(
            "--admin would create an access policy, which would lock out the clients of the TLS "
            f"port in the configuration of {nodes[0]}: write a policy that grants them a role, "
            "apply it with `skep access apply`, and run this command again"
        )


def _list_present_admins(api: ApiClient) -> list[Grant]:
    caller = api.get("/access/whoami", WhoAmI)
    grants = [Grant(Group=_SOCKET_GROUP, Role="admin", Scope="*")]
    is_covered = caller.User == f"{UNIX_PREFIX}root" or _SOCKET_GROUP in caller.Groups
    if caller.User.startswith(UNIX_PREFIX) and not is_covered:
        grants.append(Grant(User=caller.User, Role="admin", Scope="*"))
    return grants
