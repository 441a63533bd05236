"""Load `.env`, and a service's `env_file` and `label_file`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from pathlib import Path

from skep.client.compose.core.env_files import parse_dotenv, parse_raw
from skep.client.compose.core.env_secrets import split_secrets
from skep.client.compose.core.interpolation import overlay
from skep.client.compose.core.merge import merge_as_compose
from skep.client.compose.core.report import CHARACTERS_PER_VALUE, ComposeError, Location, Report
from skep.client.compose.core.values import Dictionary, Section
from skep.client.compose.files import Files


def find_dotenv(directory: Path) -> list[str]:
    """Return a list with the path of the directory's `.env`; empty if there is no such file."""
    path = directory / ".env"
    return [str(path)] if path.exists() and not path.is_dir() else []


def load_variables(
    paths: Iterable[str], base: Mapping[str, str], referrer: Location, files: Files, report: Report
) -> Mapping[str, str]:
    """Return the variables of the files, overridden by those of `base`. Errors: ComposeError."""
    loaded: dict[str, str] = {}
    for path in paths:
        report.private.value_files.add(path)
        text = _read(path, referrer, files, report)
        loaded |= parse_dotenv(text, files.describe(path), overlay(base, loaded), report)
    return overlay(base, loaded)


def resolve_environment(
    service: Section,
    variables: Mapping[str, str],
    shell: Mapping[str, str],
    files: Files,
    report: Report,
) -> Section:
    """Return the service with its env files and label files loaded, and bare names resolved.

    shell: the shell's variables only, excluding `.env`, which Docker does not read.
    """
    resolved = service.copy()
    service_variables = {
        name: value for name, value in service.get("environment", {}).items() if value
    }
    visible = overlay(variables, service_variables) if report.is_compose else variables
    for key, files_key in (("environment", "env_file"), ("labels", "label_file")):
        if files_key in service:
            secrets, entries = split_secrets(resolved.pop(files_key), report)
            if secrets:
                resolved[files_key] = secrets
            loaded = _load_service_files(entries, visible, files, report)
            resolved[key] = merge_as_compose(loaded, service.get(key, Dictionary(service.location)))
    if "environment" in resolved:
        environment = resolved["environment"] = resolved["environment"].copy()
        for name, value in environment.items():
            if value is None:
                environment[name] = variables.get(name)
            elif value == "" and shell.get(name) and not report.is_compose:
                environment[name] = shell[name]
                text = "an empty value is replaced with that of the shell's variable"
                report.warn_of_dialect(environment.locate(name), text)
    return resolved


def _load_service_files(
    entries: list[Section], variables: Mapping[str, str], files: Files, report: Report
) -> Dictionary:
    loaded = Dictionary(Location(""))
    for entry in entries:
        path = entry["path"]
        if entry.get("required", True) or Path(path).exists():
            text = _read(path, entry.location, files, report)
            visible = overlay(variables, loaded)
            for name, value in _parse(text, files.describe(path), entry, visible, report).items():
                loaded.put(name, value, entry.location)
    return loaded


def _parse(
    text: str, file: str, entry: Section, variables: Mapping[str, str], report: Report
) -> dict[str, str]:
    if entry.get("format") == "raw":
        return parse_raw(text, file, variables, report)
    if not report.is_compose:
        # Fall back to Compose's format if Docker's rejects the file, as with `export NAME=value`.
        with contextlib.suppress(ComposeError):
            return parse_raw(text, file, variables, report)
    return parse_dotenv(text, file, variables, report)


def _read(path: str, referrer: Location, files: Files, report: Report) -> str:
    text = files.read_text(path, referrer)
    report.spend(referrer, len(text) // CHARACTERS_PER_VALUE)
    return text
