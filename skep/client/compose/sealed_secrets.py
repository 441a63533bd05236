"""Read the sealed files of a stack's secrets. Only the managers can open their lines."""

from __future__ import annotations

from collections.abc import Mapping

from skep.api.sealed_values import has_sealed_value
from skep.api.types.deploys.sealed_secrets import SealedSecret
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import ComposeError, Report
from skep.client.compose.core.sealed_files import parse_sealed_file
from skep.client.compose.core.values import Section
from skep.client.compose.files import Files, decode_text


def select_sealed_secrets(model: Section) -> dict[str, Section]:
    """Return the definitions of the secrets that have a sealed file, by key."""
    secrets = model.get("secrets", {})
    return {key: s for key, s in secrets.items() if s.get("sealed") and not s.get("external")}


def read_sealed_secret(files: Files, name: str, key: str, definition: Section) -> SealedSecret:
    """Read the sealed file of the secret with the full name `name`. Errors: ComposeError."""
    path = definition["sealed"]
    try:
        file, content = files.describe(path), files.read_bytes(path, definition.locate("sealed"))
    except ComposeError as error:
        if not isinstance(error.__cause__, FileNotFoundError):
            raise
        hint = f"create it with `skep secret seal {key}`, for this environment or its pattern"
        raise ComposeError(f"{error.message}: {hint}") from error
    lines = parse_sealed_file(decode_text(content, file), file)
    return SealedSecret(Name=name, Key=key, File=file, Lines=lines)


def load_sealed_secrets(namespace: Namespace, files: Files) -> tuple[SealedSecret, ...]:
    """Read all sealed files, and report sealed values that a service would not get."""
    secrets = tuple(
        read_sealed_secret(files, namespace.find("secrets", key, secret.location)[0], key, secret)
        for key, secret in select_sealed_secrets(namespace.model).items()
    )
    keys = {line.Variable: secret.Key for secret in secrets for line in secret.Lines}
    for service in namespace.model["services"].values():
        if "environment" in service:
            _check_plain_variables(service["environment"], keys, namespace.report)
    return secrets


def _check_plain_variables(variables: Section, keys: Mapping[str, str], report: Report) -> None:
    """`keys` maps each sealed variable to its secret."""
    for name, value in variables.items():
        location = variables.locate(name)
        for unset in sorted(keys.keys() & report.unset_variables.get(location, ())):
            first_step = "" if name == unset else f"seal {name} itself, "
            report.reject(
                location,
                f"the variable {unset} is sealed, so it cannot be interpolated in this file: "
                f"{first_step}remove the entry, and give the service "
                f"`env_file: {{secret: {keys[unset]}}}`",
            )
        if value and has_sealed_value(value.encode(errors="replace")):
            report.reject(
                location,
                "a sealed value in a plain variable is never decrypted: declare a secret with "
                "`sealed: FILE`, and name it in `env_file: {secret: NAME}`",
            )
