"""Describe the writes of a transaction for the audit log."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import asdict, replace

from manager.access.admission.core.fields import list_service_requirements
from manager.access.admission.core.limits import list_new_port_requirements
from manager.access.admission.core.services import only_scales_or_restarts
from manager.access.core.changes import describe_grant
from manager.access.core.identities import strip_identities
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.command import Difference
from manager.state.core.query import View
from manager.state.core.service_spec import with_defaults
from manager.state.objects.access import AccessSettings, StoredCredential, StoredUser
from manager.state.objects.claim import Claim
from manager.state.objects.cluster import Cluster
from manager.state.objects.config import Config
from manager.state.objects.meta import StoredObject
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Revision, Service
from manager.state.objects.volume import Volume
from manager.state.queries.scopes import get_access_policy
from manager.state.queries.secret_versions import VERSION_OF_LABEL, get_original_name
from skep.api.access.request import ObjectChange, ObjectState
from skep.api.access.scopes import ScopeIndex
from skep.api.audit.core.change import compare_states, format_references, list_entitlement_names
from skep.api.ids import short_id
from skep.api.labels.table.http import HTTP_HOST
from skep.api.labels.table.http_options import HTTP_REDIRECT_HOST
from skep.api.labels.table.vault import VAULT_PATH
from skep.api.policy_keys import format_key
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.distribution.trust import TrustPolicy
from skep.api.types.services import ServiceSpec

DERIVED_KINDS: Final = frozenset(
    {"task", "revision", "rollout", "stack_revision", "sync_problem", "used_id_token"}
    | {"node_volume", "volume_inventory", "node_machine", "local_image", "volume_operation"}
    | {"volume_backup", "backup_repository", "alert_queue", "revocation", "standby_copy"}
)
"""Kinds that are not audited: they change only as a side effect of another change or operation."""

_MOUNT_KINDS: Final = {"bind": "host-path", "volume": "volume", "cluster": "volume"}


def describe_writes(view: View, writes: Sequence[Difference]) -> list[ObjectChange]:
    """Return the changes of a transaction. `view` is used to resolve ids to names."""
    describer = _ChangeDescriber(view)
    revisions = {new.service_id: new.number for _, _, new in writes if isinstance(new, Revision)}
    changes = []
    for table, old, new in writes:
        # Skip new credentials: the audit record of the login or token already names them.
        if table.kind in DERIVED_KINDS or isinstance(new, StoredCredential):
            continue
        before, after = describer.describe(table.kind, old), describer.describe(table.kind, new)
        if after is not None and isinstance(new, Service):
            old_spec = old.spec if isinstance(old, Service) else None
            after = replace(after, entitlements=describer.list_entitlements(old_spec, new))
        if before is not None and isinstance(old, Node) and new is None:
            before = replace(before, references=frozenset())  # its scopes stay as they are
        if (change := compare_states(before, after)) is not None:
            changes.append(replace(change, revision=revisions.get(change.id, 0)))
    return changes


class _ChangeDescriber:
    def __init__(self, view: View) -> None:
        self._view = view
        self._scopes = ScopeIndex((get_access_policy(view) or AccessPolicy()).Scopes)

    def describe(self, kind: str, item: StoredObject | None) -> ObjectState | None:
        if item is None or getattr(item, "is_removed", False):
            return None
        name, fields, references = self._extract(item)
        is_credential = isinstance(item, StoredCredential)  # its full id is a token's digest
        return ObjectState(
            kind="policy" if isinstance(item, AccessSettings) else kind,
            id=short_id(item.id) if is_credential else item.id,
            name=name,
            stack=get_owner(item),
            fields=fields,
            references=frozenset(references),
        )

    def list_entitlements(self, old: ServiceSpec | None, service: Service) -> frozenset[str]:
        """Return the entitlements that admission requires for a service's new spec."""
        spec, stack = service.spec, get_owner(service)
        if old is not None and only_scales_or_restarts(old, spec):
            return frozenset()
        scope = self._scopes.by_stack.get(stack)
        return list_entitlement_names(
            [
                *list_service_requirements(spec, stack, scope),
                *(list_service_requirements(old, stack, scope) if old else ()),
                *list_new_port_requirements(spec, old, scope),
            ]
        )

    def _extract(self, item: StoredObject) -> tuple[str, object, set[str]]:  # noqa: C901 - dispatch
        """Return an object's name, audited fields and references, with one case per kind."""
        name, references = "", set[str]()
        fields: object
        match item:
            case Service():
                name, references = item.spec.Name, self._list_references(item.spec)
                fields = _merge_fields(
                    with_defaults(item.spec), RegistryAuth=item.registry_auth or None
                )
            case Secret() | Config():
                labels = {k: v for k, v in item.spec.Labels.items() if k != VERSION_OF_LABEL}
                name, fields = get_original_name(item), replace(item.spec, Name="", Labels=labels)
                references = format_references("vault-path", [labels.get(VAULT_PATH.name)])
            case Network():
                name, fields = item.spec.Name, item.spec
            case Volume():
                name, fields = item.name, _merge_fields(item.spec, Labels=item.annotations.Labels)
            case Node():
                name, fields = item.display_name, item.spec
                scopes = self._scopes.by_name.values()
                references = format_references(
                    "scope", (s.Name for s in scopes if may_run_on(s, item))
                )
            case Claim():
                name, references = item.name, format_references("node", [item.hostname])
                fields = None
            case Cluster():
                fields = _get_cluster_fields(item)
                references = set(_iter_trust_rules(item.trust_policy or TrustPolicy()))
            case AccessSettings():
                policy = item.policy or AccessPolicy()
                fields, references = _get_policy_fields(policy), set(_iter_policy_entries(policy))
            case StoredUser():
                name, fields = item.user.Name, None
                references = format_references("group", item.user.Groups)
            case StoredCredential():
                owner = self._view.users.get(item.credential.UserID)
                name, fields = "" if owner is None else owner.user.Name, None
            case _:
                name, fields = item.id, {**asdict(item), "meta": None}
        return name, fields, references

    def _list_references(self, spec: ServiceSpec) -> set[str]:
        container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
        ports = spec.EndpointSpec.Ports if spec.EndpointSpec else []
        networks = (*spec.TaskTemplate.Networks, *spec.Networks)
        hosts = spec.Labels.get(HTTP_HOST.name, "").split(",")
        hosts += (rule.name + rule.path for rule in HTTP_REDIRECT_HOST.read(spec.Labels))
        return {
            *format_references("secret", (secret.SecretName for secret in container.Secrets)),
            *format_references("config", (config.ConfigName for config in container.Configs)),
            *format_references("network", (self._get_network_name(n.Target) for n in networks)),
            *format_references("port", (f"{p.PublishedPort or 'any'}/{p.Protocol}" for p in ports)),
            *format_references("host", map(str.strip, hosts)),
            *(
                f"{_MOUNT_KINDS[mount.Type]}:{mount.Source}"
                for mount in container.Mounts
                if mount.Type in _MOUNT_KINDS and mount.Source
            ),
        }

    def _get_network_name(self, network_id: str) -> str:
        network = self._view.networks.get(network_id)
        return network_id if network is None else network.spec.Name


def _merge_fields(spec: object, **others: object) -> dict[str, Any]:
    return {**msgspec.to_builtins(spec), **others}


def _get_cluster_fields(cluster: Cluster) -> dict[str, Any]:
    trust, root = cluster.trust_policy or TrustPolicy(), cluster.root
    return _merge_fields(
        cluster.spec,
        JoinTokens={"Worker": root.worker_token, "Manager": root.manager_token},
        UnlockKey=cluster.unlock_key or None,
        Signers={signer.Name: signer for signer in trust.Signers},
    )


def _iter_trust_rules(policy: TrustPolicy) -> Iterator[str]:
    for rule in policy.Rules:
        terms = " ".join([rule.Mode, *rule.Signers])
        yield from (f"rule {repository}: {terms}" for repository in rule.Repositories)


def _get_policy_fields(policy: AccessPolicy) -> dict[str, Any]:
    return {
        "Scopes": {scope.Name: scope for scope in strip_identities(policy).Scopes},
        "Roles": {role.Name: role for role in policy.Roles},
        "Providers": {provider.Name: provider for provider in policy.Providers},
    }


def _iter_policy_entries(policy: AccessPolicy) -> Iterator[str]:
    """Yield each permission of a policy, so that a diff shows which were added or removed."""
    for scope in strip_identities(policy).Scopes:
        for field, value in msgspec.to_builtins(replace(scope, Name="")).items():
            yield from (f"scope {scope.Name}: {format_key(field)} {v}" for v in _list_values(value))
    for role in policy.Roles:
        for rule in role.Rules:
            yield f"role {role.Name}: {','.join(rule.Verbs)} on {','.join(rule.Kinds)}"
    for grant in policy.Grants:
        yield describe_grant(grant)
        yield from (f"{describe_grant(grant)}, with {name}" for name in grant.Entitlements)
    for provider in policy.Providers:
        yield f"provider {provider.Name}: issuer {provider.Issuer}"
        for job in provider.Rules:
            yield f"provider {provider.Name}: {job.User} for {' '.join(_list_values(job.Claims))}"


def _list_values(value: object) -> list[str]:
    if isinstance(value, dict):
        return [f"{key.lower()}={item}" for key, item in value.items()]
    if isinstance(value, list):
        return value
    return [str(value).lower()] if value else []
