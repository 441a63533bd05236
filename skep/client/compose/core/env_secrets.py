"""The keys that Skep adds for secrets: `env_file: {secret: NAME}`, and a secret's `command`.

Neither key affects the choice of dialect (the rules of Compose or of `docker stack deploy`), so
adding one does not change how the rest of the file is parsed.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import PurePath
from typing import Final

from skep.api.labels.table.secrets import SECRET_ENV_FILES
from skep.client.compose.core import readers as r
from skep.client.compose.core.commands import read_command
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import InvalidValue, Location, Report
from skep.client.compose.core.values import Dictionary, Section, Value

_SHELL_OPERATORS: Final = frozenset(("|", "||", "&&", ";", "<", ">"))
_read_secret_entry: Final = r.section_of({"secret": r.read_text}, required=["secret"])


@dataclass(frozen=True, slots=True)
class SecretCommand:
    """A command whose output is a secret's data. It runs in its compose file's directory.

    variables: added to the shell's.
    """

    arguments: tuple[str, ...]
    directory: PurePath
    location: Location
    variables: tuple[tuple[str, str], ...] = ()


def read_secret_command(value: Value) -> SecretCommand:
    """Read a secret's command, which has the same syntax as a service's `command`."""
    arguments = read_command(value)
    if not arguments or not arguments[0]:
        raise InvalidValue("names no program")
    if not value.is_list and _SHELL_OPERATORS.intersection(arguments):
        raise InvalidValue("no shell runs this command: for ; & | < >, write sh -c '…'")
    return SecretCommand(tuple(arguments), value.scope.directory, value.location)


def secret_or_file_reader(read_file: r.Reader) -> r.Reader:
    """Return a reader for an `env_file` entry, which names either a secret or a file."""

    def read(value: Value) -> object:
        is_secret = value.is_mapping and "secret" in dict(value.iterate_entries())
        return _read_secret_entry(value) if is_secret else read_file(value)

    return read


def split_secrets(entries: list[Section], report: Report) -> tuple[list[Section], list[Section]]:
    """Split the entries of `env_file` into secrets and plain files."""
    secrets = [entry for entry in entries if "secret" in entry]
    for entry in entries[len(secrets) :]:
        # Variables from plain files always override those from secrets, so secrets must come first.
        if "secret" in entry:
            report.reject(entry.location, "a secret cannot override a plain file: list it first")
    return secrets, [entry for entry in entries if "secret" not in entry]


def attach_env_secrets(model: Section, report: Report) -> None:
    """Convert each service's `env_file` secrets to secret references and the env-file label."""
    services = model.get("services", {})
    for name, service in services.items():
        if any("secret" in entry for entry in service.get("env_file", ())):
            services[name] = _attach_to_service(service, report)


def list_secret_commands(namespace: Namespace) -> dict[str, SecretCommand]:
    """Return the commands of the stack's own secrets, by the secrets' full names."""
    return {
        namespace.find("secrets", key, secret.location)[0]: secret["command"]
        for key, secret in namespace.model["secrets"].items()
        if "command" in secret and not secret.get("external")
    }


def _attach_to_service(service: Section, report: Report) -> Section:
    converted = service.copy()
    references = converted["secrets"] = [*service.get("secrets", ())]
    secrets, files = split_secrets(service["env_file"], report)
    targets = []
    for entry in secrets:
        source = entry["secret"]
        reference = next((other for other in references if other["source"] == source), None)
        if reference is None:
            references.append(reference := Section(entry.location, source=source))
        targets.append(reference.get("target") or source)
    converted["env_file"] = files
    if not files:
        del converted["env_file"]
    deploy = converted["deploy"] = service.get("deploy", Section(service.location)).copy()
    labels = deploy["labels"] = deploy.get("labels", Dictionary(service.location)).copy()
    labels[SECRET_ENV_FILES.name] = ",".join(
        filter(None, [labels.get(SECRET_ENV_FILES.name), *targets])
    )
    return converted
