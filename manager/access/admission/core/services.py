"""Admission of services and of their one-off tasks."""

from __future__ import annotations

from operator import attrgetter

from msgspec.structs import replace

from manager.access.admission.core.backups import (
    check_data_commands,
    iter_repository_requirements,
)
from manager.access.admission.core.fields import list_service_requirements
from manager.access.admission.core.limits import check_hosts, list_new_port_requirements
from manager.access.admission.core.owners import (
    check_owner_unchanged,
    choose_new_owner,
    store_owner,
)
from manager.access.admission.core.quota import (
    compute_scope_usage,
    iter_missing_limits,
    iter_quota_violations,
    parse_quota,
)
from manager.access.admission.core.references import check_references
from manager.access.admission.core.review import Review
from manager.orchestrator.core.dependencies import find_service
from manager.secrets.core.revocations import (
    reject_revoked_variables,
)
from manager.state.core.service_spec import with_defaults
from manager.state.core.tables import ROLLOUTS, SERVICES
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.image_registry import get_registry
from manager.state.queries.rollouts import stable_service
from manager.state.queries.scopes import get_access_policy
from manager.state.queries.specs_in_use import may_roll_back
from skep.api.access.rights import AdminRequired, OutsideScope
from skep.api.errors import PermissionDenied
from skep.api.labels import identity_token
from skep.api.labels.table.privileges import IDENTITY_AUDIENCE
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskState
from skep.registry.core.auth import MalformedAuth, auth_from_header


def admit_service(review: Review, old: Service | None, new: Service | None) -> None:
    """Authorize a service's creation, update or removal. Errors: PermissionDenied."""
    rights = review.rights
    if old is None:
        assert new is not None
        stack = choose_new_owner(review, "service", new)
        _check_claims(review, stack, new)
        _admit_spec(review, stack, None, new)
        reject_revoked_variables(review.tx, stack, new.spec)
        review.service_ids.add(new.id)
        return
    stack, name = get_owner(old), old.spec.Name
    if new is None or new.is_removed:
        rights.require("delete", "service", stack, name)
    elif not _is_scale_or_restart(old, new) and not _is_abort(review, old, new):
        rights.require("update", "service", stack, name)
        check_owner_unchanged("service", old, new)
        _admit_spec(review, stack, old, new)
    elif not _follows_rollout(review, old, new) or not rights.allows("control", "rollout", stack):
        rights.require("control", "service", stack, name)
    review.service_ids.add(old.id)


def require_existing_entitlements(review: Review, service: Service) -> None:
    """Check that the user has the entitlements for a service's current spec and rollback target.

    Errors:  PermissionDenied.
    """
    specs = [service.spec]
    if (stable := _find_stable_service(review, service)) is not None:
        specs.append(stable.spec)
    elif service.previous_spec is not None and may_roll_back(review.tx, service):
        specs.append(service.previous_spec)
    for spec in specs:
        _require_entitlements(review, get_owner(service), spec)


def _find_stable_service(review: Review, old: Service) -> Service | None:
    """Return the service at its stable revision if a rollout was in progress before the change."""
    rollout = review.get_old(ROLLOUTS, old.id)
    if rollout is None or rollout.is_finished:
        return None
    return stable_service(review.tx, old, rollout)


def _follows_rollout(review: Review, old: Service, new: Service) -> bool:
    """Return whether a change comes from the service's rollout, or stops a rollout's smoke test."""
    rollout_ids = review.changes.get(ROLLOUTS.kind, ())
    if old.id in rollout_ids:
        return True
    is_stopped = new.job is not None and new.job.is_waiting and old.spec == new.spec
    return is_stopped and any(_is_smoke_test_of(review, old, id_) for id_ in rollout_ids)


def _is_smoke_test_of(review: Review, job: Service, rollout_id: str) -> bool:
    """Return whether a rollout had started a job as its smoke test before the change."""
    rollout, tested = review.get_old(ROLLOUTS, rollout_id), review.get_old(SERVICES, rollout_id)
    if tested is None or rollout is None or rollout.analysis is None or rollout.smoke is None:
        return False
    test = find_service(review.tx, tested.spec, rollout.analysis.smoke)
    return test is not None and test.id == job.id


def _is_abort(review: Review, old: Service, new: Service) -> bool:
    """Return whether a change ends a rollout, and only reverts to the stable revision."""
    rollout = review.tx.rollouts.get(new.id)
    if rollout is None or rollout.state is not RolloutState.ABORTED:
        return False
    stable = _find_stable_service(review, old)
    return (
        stable is not None and _is_scale_or_restart(stable, new) and new.spec.Mode == old.spec.Mode
    )


def _is_scale_or_restart(old: Service, new: Service) -> bool:
    return only_scales_or_restarts(old.spec, new.spec) and old.registry_auth == new.registry_auth


def only_scales_or_restarts(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether two specs differ only in their task counts or `ForceUpdate`.

    Clients such as docker-py read the spec with defaults filled in, and send those defaults back.
    """
    return _strip_scale_and_restart(new) in map(_strip_scale_and_restart, (old, with_defaults(old)))


def _strip_scale_and_restart(spec: ServiceSpec) -> ServiceSpec:
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    container = replace(  # `docker service update` always sorts these
        container,
        Mounts=sorted(container.Mounts, key=attrgetter("Target")),
        Ulimits=sorted(container.Ulimits, key=attrgetter("Name")),
    )
    template = replace(spec.TaskTemplate, ContainerSpec=container, ForceUpdate=0)
    return replace(spec, Mode=ServiceMode(), TaskTemplate=template)


def _admit_spec(review: Review, stack: str, old: Service | None, new: Service) -> None:
    old_spec = None if old is None else old.spec
    _require_entitlements(review, stack, new.spec)
    if old is not None:
        require_existing_entitlements(review, old)
        _check_registry_auth(old, new)
    check_references(review.tx, review.rights, stack, new.spec, old_spec)
    _check_audience(review, stack, new)
    check_data_commands(review.rights, stack, new.spec)
    if not review.is_undo:
        ports = list_new_port_requirements(new.spec, old_spec, review.rights.get_scope(stack))
        review.require_entitlements(stack, f"service {new.spec.Name}", ports)
        check_hosts(review, stack, new.spec, old_spec)
    store_owner(review, SERVICES, _store_confinement(review, stack, new), stack)


def choose_confinement(review: Review, stack: str) -> Confinement:
    """Choose the confinement level, which determines how nodes restrict the user's services.

    Returns NONE if the stack is in a scope of the access policy, since the scope's limits apply.
    """
    if review.rights.get_scope(stack) is None:
        return Confinement.CLUSTER
    return Confinement.STACK if get_access_policy(review.tx) is None else Confinement.NONE


def admit_one_off(review: Review, task: Task, *, is_new: bool) -> None:
    """Authorize a one-off task's creation, start or removal. Errors: PermissionDenied.

    Such a task gives the same access as `exec` in the service, so it requires that permission.
    """
    service = review.tx.services.get(task.service_id)
    stack = get_owner(service)
    review.rights.require("exec", "container", stack, task.name)
    if service is None or task.desired_state > TaskState.COMPLETE:
        return
    scope, spec = review.rights.get_scope(stack), replace(service.spec, TaskTemplate=task.spec)
    requirements = list_service_requirements(spec, stack, scope)
    review.require_entitlements(stack, f"service {spec.Name}", requirements)
    if not is_new or scope is None or scope.Quota is None:
        return
    for key in iter_missing_limits(scope, spec):
        raise PermissionDenied(
            f"the scope {scope.Name} has a quota of {key}, so service {spec.Name} needs a limit"
        )
    for excess in iter_quota_violations(compute_scope_usage(review.tx, scope), parse_quota(scope)):
        raise PermissionDenied(f"with a one-off task, the scope {scope.Name} would use {excess}")


def _store_confinement(review: Review, stack: str, service: Service) -> Service:
    """Store an unscoped service's confinement level, which later updates can only tighten."""
    confinement = choose_confinement(review, stack)
    if confinement is not Confinement.STACK:
        confinement = service.confinement or confinement
    if confinement is not service.confinement:
        service = replace(service, confinement=confinement)
        review.tx.services.update(service)
    return service


def _require_entitlements(review: Review, stack: str, spec: ServiceSpec) -> None:
    scope = review.rights.get_scope(stack)
    requirements = list_service_requirements(spec, stack, scope)
    requirements += iter_repository_requirements(review.tx, spec, scope)
    review.require_entitlements(stack, f"service {spec.Name}", requirements)


def _check_claims(review: Review, stack: str, new: Service) -> None:
    """Reject a service name that would inherit the volume claims of another scope."""
    rights = review.rights
    for claim in review.tx.claims.by(service=new.spec.Name):
        if rights.get_scope(get_owner(claim)) is not rights.get_scope(stack):
            rights.require("use", "claim", get_owner(claim), claim.name)


def _check_audience(review: Review, stack: str, service: Service) -> None:
    """Deny identity tokens for the Vault audience, which would bypass the scope's `VaultPaths`."""
    audience = IDENTITY_AUDIENCE.read(service.spec.Labels)
    scope = review.rights.get_scope(stack)
    if audience != identity_token.VAULT_AUDIENCE or (scope and "*" in scope.VaultPaths):
        return
    user = review.rights.user
    field = f"the audience {audience} of service {service.spec.Name} (it opens all of Vault)"
    if scope is None:
        raise AdminRequired(user, field)
    raise OutsideScope(user, field, f"add * to 'vault-paths' of the scope {scope.Name}")


def _check_registry_auth(old: Service, new: Service) -> None:
    """Refuse to send stored credentials to a different registry.

    Errors:  PermissionDenied.
    """
    stored = ((old.registry_auth, old.spec), (old.previous_registry_auth, old.previous_spec))
    registries = {
        get_registry(spec.TaskTemplate)
        for auth, spec in stored
        if spec and auth == new.registry_auth
    }
    registry = get_registry(new.spec.TaskTemplate)
    if not registries or registry in registries:
        return
    if _has_credentials(new.registry_auth):
        raise PermissionDenied(
            f"the stored credentials of service {new.spec.Name} are not for the registry "
            f"{registry}: replace them with `docker service update --with-registry-auth`"
        )


def _has_credentials(header: str) -> bool:
    """Return whether an auth header has credentials; Docker sends it even when logged out."""
    try:
        auth = auth_from_header(header)
    except MalformedAuth:
        return False
    return bool(auth and (auth.password or auth.auth or auth.identitytoken or auth.registrytoken))
