"""Validate environment variables that come from secrets, and diff an env-file secret's versions.

A label selects a secret or config by its *target*, which is its file name in the container.
Comparisons return only variable names, never values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from manager.orchestrator.core.database_passwords import list_password_variables
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.variables import read_variables
from skep.api.cluster_errors import InvalidSpec
from skep.api.credential_values import is_setting, list_credentials
from skep.api.env_files import TOTAL_LIMIT_BYTES, parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.field_changes import is_credential_name
from skep.api.labels.secret_variables import (
    find_env_files,
    find_source,
    find_sources,
    list_sources,
    parse_variables,
    to_variable_value,
)
from skep.api.labels.table.secrets import SECRET_ENV_FILES, SECRET_VARIABLE
from skep.api.types.objects import Driver
from skep.api.types.services import ServiceSpec

_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,254}")
_MAX_ENV_FILES: Final = 20
_MAX_QUOTED_LENGTH: Final = 100
_MAX_LISTED_TARGETS: Final = 10

# Messages show only the names that match this pattern, since key material in a malformed file can
# parse as a variable name.
_CONVENTIONAL_NAME: Final = re.compile(r"[A-Z_][A-Z0-9_]{0,49}|[a-z_]{1,30}")
_MAX_LISTED_NAMES: Final = 10
_URL_WITH_PASSWORD: Final = re.compile(r"://[^:/@\s]{0,200}:[^@\s]{1,500}@")


def check_variable_labels(spec: ServiceSpec, stored: Sequence[ServiceSpec]) -> list[str]:
    """Reject an invalid name, an unknown target, or a clash with `--env`. Errors: InvalidSpec.

    An error that a `stored` spec also has is returned as a warning, since release 0.2 allowed it.
    """
    errors = _find_errors(spec)
    tolerated = {variable for old in stored for variable in _find_errors(old)} if errors else set()
    for variable, message in errors.items():
        if variable not in tolerated:
            raise InvalidSpec(message)
    return [*errors.values()]


def _find_errors(spec: ServiceSpec) -> dict[tuple[str, str], str]:
    """Return the validation errors of a service's variables, keyed by name and target."""
    targets = parse_variables(spec.Labels)
    container = spec.TaskTemplate.ContainerSpec
    if container is None:
        return {}
    sources = find_sources(spec.TaskTemplate, spec.Labels)
    plain_names = {variable.partition("=")[0] for variable in container.Env}
    errors = _find_env_file_errors(spec)
    for name, target in targets.items():
        if not _NAME.fullmatch(name):
            errors[name, target] = (
                f"label {SECRET_VARIABLE}: {name[:_MAX_QUOTED_LENGTH]!r} is not the name of a "
                "variable: use up to 255 letters, digits, and _ . -, and begin with a letter or _"
            )
        elif name in plain_names:
            errors[name, target] = (
                f"label {SECRET_VARIABLE.prefix}{name}: the service also sets {name} with --env "
                "or `environment`: remove one of the two"
            )
        elif name not in sources:
            errors[name, target] = (
                f"label {SECRET_VARIABLE.prefix}{name}: {_explain_unknown_target(spec, target)}"
            )
    return errors


def _find_env_file_errors(spec: ServiceSpec) -> dict[tuple[str, str], str]:
    label, targets = SECRET_ENV_FILES.name, SECRET_ENV_FILES.read(spec.Labels)
    if len(targets) > _MAX_ENV_FILES:
        return {(label, ""): f"label {label}: name at most {_MAX_ENV_FILES} targets"}
    return {
        (label, target): f"label {label}: {_explain_unknown_target(spec, target)}"
        for target in targets
        if find_source(spec.TaskTemplate, target) is None
    }


def check_variable_values(tx: Transaction, spec: ServiceSpec) -> None:
    """Reject a secret or config whose data is not valid in a variable. Errors: InvalidSpec.

    Values that come from templates, drivers and leases are checked on the node.
    """
    _check_passwords(tx, spec)
    total_bytes = 0
    for name, source in find_sources(spec.TaskTemplate, spec.Labels).items():
        stored = tx.secrets.get(source.id) or tx.configs.get(source.id)
        if stored is None or (stored.spec.Templating and stored.spec.Templating.Name):
            continue
        try:
            to_variable_value(name, stored.spec.Data)
        except InvalidArgument as error:
            raise InvalidSpec(
                f"the content of {source.kind} {source.name} cannot be the variable {name} of "
                f"service {spec.Name}: {error.message}; encode it, or let the service read the file"
            ) from None
        total_bytes += len(name) + len(stored.spec.Data)
        _check_total_size(spec, total_bytes)
    for source in find_env_files(spec.TaskTemplate, spec.Labels):
        stored = tx.secrets.get(source.id) or tx.configs.get(source.id)
        if not stored or not stored.spec.Data or (stored.spec.Templating or Driver("")).Name:
            continue
        try:
            variables = parse_env_secret(stored.spec.Data)
        except InvalidArgument as error:
            raise InvalidSpec(
                f"the content of {source.kind} {source.name} cannot be the variables of service "
                f"{spec.Name}: {error.message}"
            ) from None
        total_bytes += sum(len(f"{name}={value}".encode()) for name, value in variables.items())
        _check_total_size(spec, total_bytes)


def _check_passwords(tx: Transaction, spec: ServiceSpec) -> None:
    """Reject a password that a declared database could not set as it is."""
    names = list_password_variables(spec)
    variables = read_variables(tx, spec) if names else {}
    for name in (name for name in names if name in variables):
        is_whole_secret = f"{name}_FILE" in variables or name in parse_variables(spec.Labels)
        if {"\0", "\ufffd"} & {*variables[name]} or (is_whole_secret and not variables[name]):
            raise InvalidSpec(
                f"{name} of the database {spec.Name} must be UTF-8 text that is not empty, and "
                "has no NUL byte"
            )


def _check_total_size(spec: ServiceSpec, total_bytes: int) -> None:
    if total_bytes > TOTAL_LIMIT_BYTES:
        raise InvalidSpec(
            f"the secret variables of service {spec.Name} exceed {TOTAL_LIMIT_BYTES} bytes in "
            "all: let the service read the larger ones from their files"
        )


def _explain_unknown_target(spec: ServiceSpec, target: str) -> str:
    """Explain why a target is unknown, without quoting it: it may be a secret value."""
    sources = list_sources(spec.TaskTemplate)
    if named := next((source for source in sources if source.name == target), None):
        return f"name the target of {named.kind} {named.name}, which is {named.path}"
    paths = ", ".join(source.path for source in sources[:_MAX_LISTED_TARGETS])
    return (
        "its value is not the target of a secret or config of the service "
        f"({f'it has {paths}' if paths else 'it has none'}): add the secret, or remove the label"
    )


def list_changed_variables(old: bytes, new: bytes) -> list[str]:
    """Return the names of the variables that are added, removed or changed."""
    before, after = parse_or_empty(old), parse_or_empty(new)
    return sorted(name for name in {*before, *after} if before.get(name) != after.get(name))


def list_reverted_credentials(versions: Iterable[Secret], current: Secret, new: bytes) -> list[str]:
    """Return the variables with a credential's name, or a URL's password, that `new` reverts."""
    present = parse_or_empty(current.spec.Data)
    earlier = (v for v in versions if v.meta.created_ns < current.meta.created_ns)
    items = {item for version in earlier for item in parse_or_empty(version.spec.Data).items()}
    return [
        name
        for name, value in parse_or_empty(new).items() & items
        if present.get(name, value) != value
        and (is_credential_name(name) or _URL_WITH_PASSWORD.search(value))
    ]


def differs_only_in_settings(old: bytes, new: bytes) -> bool:
    """Return whether two env files differ, and only in variables that clearly are settings."""
    before, after = parse_or_empty(old), parse_or_empty(new)
    changed = before.items() ^ after.items()
    return bool(before and after and changed) and all(is_setting(*item) for item in changed)


def list_secret_values(name: str, value: str) -> list[str]:
    """Return the texts that identify a variable of an env file; none for a setting.

    A credential is recognized under any name, and any other value only under its own name.
    """
    return [] if is_setting(name, value) else list_credentials(name, value) or [f"{name}={value}"]


def list_replaced_values(
    before: Mapping[str, str], after: Mapping[str, str], *, is_rotation: bool
) -> set[str]:
    """Return the `list_secret_values` of an env file that its next version has replaced.

    A rotation exists to replace credentials, so it needs no other evidence of them.
    """
    return {
        text
        for name, value in before.items() - after.items()
        if is_rotation or (name in after and list_credentials(name, value))
        for text in list_secret_values(name, value)
        if text not in list_secret_values(name, after.get(name, ""))
    }


def may_show_name(variable: str) -> bool:
    """Return whether a variable's name is too conventional to be a part of a secret's data."""
    return _CONVENTIONAL_NAME.fullmatch(variable) is not None


def join_variable_names(names: list[str]) -> str:
    """Format variable names for a message, omitting any that could be secret data."""
    shown = [*filter(may_show_name, names)][:_MAX_LISTED_NAMES]
    others = len(names) - len(shown)
    return ", ".join([*shown, f"{others} not named here"] if others else shown)


def parse_or_empty(data: bytes) -> dict[str, str]:
    """Return the variables of a secret; none if it is no env file."""
    try:
        return parse_env_secret(data)
    except InvalidArgument:  # reported by `check_variable_values`
        return {}
