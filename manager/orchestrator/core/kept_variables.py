"""Keep a replaced credential in a stack's plain variables from coming back.

A credential is *replaced* if a deployed revision had it in a variable that now has another one.
A deploy or an update that has not succeeded replaces nothing, so its rollback restores all values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.updater import has_unfinished_update
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.core.value_digests import compute_digest
from manager.state.objects.service import Service
from manager.state.objects.stack import FormerCredential, StackRevision
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.stacks import has_stack_default, list_deployed, list_services
from skep.api.behavior_changes.v0_5 import KEPT_VARIABLES
from skep.api.credential_values import list_credentials, locate_credentials
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec

MAX_FORMER_CREDENTIALS: Final = 500
_MAX_COPIES: Final = 100
_CONTEXT_LENGTH: Final = 8
_URL_LOGIN: Final = re.compile(r"://(?P<user>[^:/@\s]{0,200}):[^@\s]{1,500}@(?P<host>[^/:\s]*)")
_PASSWORD_SUFFIX: Final = re.compile(r"(?:PASS(?:WORD|WD)?|PWD?|SECRET|TOKEN|KEY)$")
_USER_SUFFIXES: Final = ("USER", "USERNAME", "LOGIN", "ID")
_SERVER_SUFFIXES: Final = ("HOST", "PORT", "NAME", "DATABASE")


def map_variables(spec: ServiceSpec | None) -> dict[str, str]:
    """Return a service's plain variables."""
    container = spec and spec.TaskTemplate.ContainerSpec
    return dict(item.partition("=")[::2] for item in container.Env) if container else {}


def map_settled_specs(view: View | Transaction, stack: str) -> dict[str, ServiceSpec]:
    """Return the specs of a stack's services by name, without their unfinished updates."""

    def select(service: Service) -> ServiceSpec:
        if rollout := active_rollout(view, service.id):
            return stable_service(view, service, rollout).spec
        return (has_unfinished_update(service) and service.previous_spec) or service.spec

    return {service.spec.Name: select(service) for service in list_services(view, stack)}


def with_current_variables(
    view: View | Transaction, service: Service, target: ServiceSpec, *, has_served: bool = True
) -> ServiceSpec:
    """Return a service's earlier spec with the present credentials, if its stack keeps them.

    has_served:  False for an aborted canary, whose new credentials are not replaced ones.
    """
    if not has_stack_default(view, service.spec, KEPT_VARIABLES):
        return target
    stack, earlier = service.spec.Labels[NAMESPACE_LABEL], [target] if has_served else []
    return CredentialHistory(view, stack, map_settled_specs(view, stack), earlier).keep(target)


def list_differing_variables(first: ServiceSpec, second: ServiceSpec) -> list[str]:
    """Return the names of the variables of `first` that have another value in `second`."""
    return sorted(name for name, _ in map_variables(first).items() - map_variables(second).items())


def merge_former_credentials(survivor: StackRevision, removed: StackRevision) -> StackRevision:
    """Return a revision with the digests of the credentials that only a removed revision had."""
    lost = _list_credentials(_list_specs(removed)) - _list_credentials(_list_specs(survivor))
    added = [
        FormerCredential(service, name, compute_digest(removed.stack, credential.encode()))
        for service, name, credential in sorted(lost)
    ]
    merged = dict.fromkeys([*survivor.former_credentials, *removed.former_credentials, *added])
    return replace(survivor, former_credentials=[*merged][-MAX_FORMER_CREDENTIALS:])


class CredentialHistory:
    """The credentials that a stack's variables have had, and their present values.

    present:  the specs with the valid credentials, by service name.
    earlier:  specs that have served, in addition to those of the deployed revisions.
    """

    def __init__(
        self,
        view: View | Transaction,
        stack: str,
        present: Mapping[str, ServiceSpec],
        earlier: Iterable[ServiceSpec] = (),
    ) -> None:
        self.present = present
        self._stack = stack
        self._variables = {name: map_variables(spec) for name, spec in present.items()}
        self._revisions = list_deployed(view, stack)
        self._earlier = [*earlier, *(spec for r in self._revisions for spec in _list_specs(r))]

    def list_origins(self, credential: str) -> list[tuple[str, str]]:
        """Return the service and the name of each variable that has had a credential."""
        return sorted(self._origins.get(compute_digest(self._stack, credential.encode()), ()))

    def find_replacements(self, spec: ServiceSpec) -> dict[str, str]:
        """Return, by name, the corrected value of each variable that has a replaced credential."""
        present = self._variables.get(spec.Name, {})
        return {
            name: _merge_value(name, value, *successor)
            for name, value in map_variables(spec).items() - present.items()
            if (successor := next(self._iter_successors(spec.Name, name, value), None))
        }

    def keep(self, spec: ServiceSpec) -> ServiceSpec:
        """Return a spec with the present credentials in place of the replaced ones."""
        container, present = spec.TaskTemplate.ContainerSpec, self.present.get(spec.Name)
        if container is None:
            return spec
        values, variables = self.find_replacements(spec), map_variables(spec)
        for name in [*values]:
            values |= _select_login(name, variables, self._variables.get(spec.Name, {}))
        names = (item.partition("=")[0] for item in container.Env)
        env = [
            f"{name}={values[name]}" if name in values else item
            for name, item in zip(names, container.Env, strict=True)
        ]
        container = replace(container, Env=env)
        if present and present.TaskTemplate.ContainerSpec:
            container = self._keep_copies(container, present.TaskTemplate.ContainerSpec)
        return replace(spec, TaskTemplate=replace(spec.TaskTemplate, ContainerSpec=container))

    def _keep_copies(self, old: ContainerSpec, present: ContainerSpec) -> ContainerSpec:
        """Also replace the copies that `${NAME}` has made, as in `redis-server --requirepass`."""
        check = old.Healthcheck
        if check and check.Test and present.Healthcheck and present.Healthcheck.Test:
            check = replace(check, Test=self._replace_copies(check.Test, present.Healthcheck.Test))
        items = {item.partition("=")[0]: item for item in present.Env}
        return replace(
            old,
            Env=[
                self._replace_copies([i], [items.get(i.partition("=")[0], i)])[0] for i in old.Env
            ],
            Command=self._replace_copies(old.Command, present.Command),
            Args=self._replace_copies(old.Args, present.Args),
            Healthcheck=check,
        )

    def _replace_copies(self, words: list[str], present: list[str]) -> list[str]:
        if not words or words == present:
            return words
        text, present_text = "\0".join(words), "\0".join(present)
        for old, new in self._changes:
            matches = re.finditer(rf"{re.escape(old)}(?!\w)", text) if old in text else ()
            # A password such as `postgres` is also a word, so the present text must confirm it.
            for match in reversed([*islice(matches, _MAX_COPIES)]):
                before, rest = text[: match.start()], text[match.start() :]
                is_done = rest.startswith(new) and len(new) > len(old)
                if before and not is_done and before[-_CONTEXT_LENGTH:] + new in present_text:
                    text = before + new + text[match.end() :]
        return text.split("\0")

    def _iter_successors(self, service: str, name: str, value: str) -> Iterator[tuple[str, str]]:
        """Yield the name and value of the present variables that have replaced a credential."""
        for credential in list_credentials(name, value):
            origins = self.list_origins(credential)
            if (service, name) in origins and name in self._variables.get(service, {}):
                origins = [(service, name)]
            elif credential in self._valid:
                continue
            for origin, origin_name in sorted(origins, key=lambda origin: origin[1] != name):
                present = self._variables.get(origin, {}).get(origin_name, "")
                successors = list_credentials(origin_name, present)
                if successors and credential not in successors:
                    yield origin_name, present

    @cached_property
    def _known(self) -> set[tuple[str, str, str]]:
        return _list_credentials(self._earlier)

    @cached_property
    def _valid(self) -> set[str]:
        return {credential for _, _, credential in _list_credentials(self.present.values())}

    @cached_property
    def _origins(self) -> dict[bytes, set[tuple[str, str]]]:
        origins: dict[bytes, set[tuple[str, str]]] = {}
        for service, name, credential in self._known:
            digest = compute_digest(self._stack, credential.encode())
            origins.setdefault(digest, set()).add((service, name))
        for former in (former for r in self._revisions for former in r.former_credentials):
            origins.setdefault(former.digest, set()).add((former.service, former.variable))
        return origins

    @cached_property
    def _changes(self) -> list[tuple[str, str]]:
        """Each replaced credential with its successor, the longest first."""
        changes = {
            (old, new)
            for service, name, old in self._known
            for new in list_credentials(name, self._variables.get(service, {}).get(name, ""))
            if new != old
        }
        return sorted(changes, key=lambda change: (-len(change[0]), change))


def _list_specs(revision: StackRevision) -> list[ServiceSpec]:
    return [saved.spec for saved in revision.snapshot.services.values()]


def _list_credentials(specs: Iterable[ServiceSpec]) -> set[tuple[str, str, str]]:
    """Return the service, the variable's name and the value of each credential."""
    variables = {(spec.Name, *item) for spec in specs for item in map_variables(spec).items()}
    return {
        (service, name, credential)
        for service, name, value in variables
        for credential in list_credentials(name, value)
    }


def _merge_value(name: str, value: str, present_name: str, present: str) -> str:
    """Return a value with the login of `present`. The rest, such as a URL's options, goes back."""
    spans, credentials = locate_credentials(name, value), list_credentials(present_name, present)
    old_url, url = _URL_LOGIN.search(value), _URL_LOGIN.search(present)
    has_same_form = bool(old_url) == bool(url) and (spans[0][0] == 0) == (credentials == [present])
    if len(spans) != len(credentials) or (name == present_name and not has_same_form):
        return present
    if old_url and url and _is_other_server(old_url["host"], url["host"]):
        return present
    for (start, end), credential in reversed([*zip(spans, credentials, strict=True)]):
        value = value[:start] + credential + value[end:]
    return (
        value.replace(f"://{old_url['user']}:", f"://{url['user']}:") if old_url and url else value
    )


def _select_login(name: str, old: Mapping[str, str], present: Mapping[str, str]) -> dict[str, str]:
    """Return the present variables that belong to a password, such as DB_USER to DB_PASSWORD."""
    prefix = _PASSWORD_SUFFIX.sub("", name)
    has_moved = _is_other_server(old.get(f"{prefix}HOST", ""), present.get(f"{prefix}HOST", ""))
    names = (prefix + suffix for suffix in _USER_SUFFIXES + (_SERVER_SUFFIXES if has_moved else ()))
    return {name: present[name] for name in names if name in present}


def _is_other_server(old_host: str, host: str) -> bool:
    """Return whether a login is for another server. A renamed service is still the same server."""
    return old_host != host and "." in old_host + host
