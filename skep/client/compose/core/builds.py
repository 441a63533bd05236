"""Take the `build` sections out of the model, and convert them to the definitions of builds."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import PurePath
from typing import Final

from msgspec import structs

from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.deploys.stack_builds import MAIN_CONTEXT, MAX_SECRET_BYTES, BuildSettings
from skep.client.compose.core.build_schema import IMAGE_SCHEME, SERVICE_SCHEME, is_url
from skep.client.compose.core.build_settings import digest_build_settings
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import ComposeError, Location
from skep.client.compose.core.values import Section, Unsupported

ReadFile = Callable[[str, Location], bytes]

_BUILD_IGNORED: Final = "ignored: a deploy builds nothing; build and push the image first"
_POLICY_IGNORED: Final = "ignored: each node pulls the image that the deploy has resolved"
_BUILD_POLICIES: Final = ("build", "never")
_DEFAULT_NETWORKS: Final = ("default", "bridge")


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildDefinition:
    """Everything that a compose file says about a build. Equal definitions share one build.

    directories:  the absolute path of each local context, by its name.
    dockerfile:   the path as written, relative to the main context; "" for the default.
    inline:       the text of `dockerfile_inline`.
    secret_files: the files of all secrets, which must not reach the image.
    unused_files: those of `secret_files` that an older level sends: no active secret has them.
    value_files:  the other files that may hold credentials, such as `.env`.
    digests:      those of its settings, which a promotion compares.
    """

    settings: BuildSettings
    directories: Mapping[str, str]
    dockerfile: str = ""
    inline: str | None = None
    platforms: tuple[str, ...] = ()
    secrets: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    secret_files: tuple[str, ...] = ()
    unused_files: tuple[str, ...] = ()
    value_files: tuple[str, ...] = ()
    omits_value_files: bool = False
    digests: Mapping[str, str] = field(default_factory=dict, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceBuild:
    """A service's build. Its `errors` and `warnings` count only if the deploy uses the build.

    prefers_registry:  the file names an image, and its `pull_policy` lets a registry provide it.
    is_active:         false for a service of an inactive profile, which is built only as a base.
    member_base:       the image that `failover: true` extends.
    """

    definition: BuildDefinition
    image: str
    is_active: bool
    has_image: bool
    prefers_registry: bool
    member_base: str = ""
    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def ignore_unused_builds(model: Section, builds_named_images: Callable[[], bool]) -> None:
    """Mark `build` and `pull_policy` as ignored where they have no effect.

    builds_named_images: returns whether a service that has an `image` may be built.
    """
    for service in model.get("services", {}).values():
        if "build" in service and service.get("image") and not builds_named_images():
            service["build"] = Unsupported("" if service["build"]["is_empty"] else _BUILD_IGNORED)
        policy = service.get("pull_policy")
        if policy is not None and not isinstance(service.get("build"), Section):
            is_default = str(policy).lower() in ("", "always")
            service["pull_policy"] = Unsupported("" if is_default else _POLICY_IGNORED)


def take_build_secrets(model: Section) -> dict[str, Section]:
    """Return the secrets that builds use. Remove from the model those that no task uses."""
    services, definitions = model.get("services", {}).values(), model.get("secrets", {})
    builds = [s["build"] for s in services if isinstance(s.get("build"), Section)]
    used = {reference["source"] for build in builds for reference in build.get("secrets", ())}
    mounted = {reference["source"] for s in services for reference in s.get("secrets", ())}
    secrets = {key: definitions[key] for key in used if key in definitions}
    for key in secrets.keys() - mounted:
        del definitions[key]
    return secrets


def with_unused_secret_files(definition: BuildDefinition) -> BuildDefinition:
    """Return a build that sends the files of overridden and inactive secrets, with a warning."""
    unused = definition.unused_files
    return replace(
        definition,
        secret_files=tuple(path for path in definition.secret_files if path not in unused),
        value_files=definition.value_files + unused,
    )


def take_builds(
    namespace: Namespace,
    inactive: Mapping[str, Section],
    secrets: Mapping[str, Section],
    read_file: ReadFile,
    directory: PurePath,
    *,
    omits_value_files: bool,
) -> dict[str, ServiceBuild]:
    """Return the builds by their service's full name, and give each such service an image."""
    services, private = {**namespace.model["services"], **inactive}, namespace.report.private
    names = {
        key: namespace.qualify(key) if key in inactive else namespace.qualify_service(key)
        for key, service in services.items()
        if isinstance(service.get("build"), Section)
    }
    contexts = {key: IMAGE_SCHEME + s["image"] for key, s in services.items() if s.get("image")}
    contexts |= {key: SERVICE_SCHEME + name for key, name in names.items()}
    secret_files, value_files = tuple(private.secret_files), tuple(private.value_files)
    active = (*namespace.model.get("secrets", {}).values(), *secrets.values())
    unused_files = tuple(private.secret_files - {secret.get("file") for secret in active})
    builds, sections = {}, {key: services[key]["build"] for key in names}
    for key, name in names.items():
        service = services[key]
        build, policy = service.pop("build"), service.pop("pull_policy", "").lower()
        errors, has_image = [*build["errors"]], bool(service.get("image"))
        definition = _convert_build(build, service, secrets, read_file, errors)
        definition = replace(
            definition,
            settings=_resolve_services(definition.settings, contexts, build, errors),
            secret_files=secret_files,
            unused_files=() if omits_value_files else unused_files,
            value_files=value_files,
            omits_value_files=omits_value_files,
            digests=digest_build_settings(sections, key, directory),
        )
        service["image"] = service.get("image") or derive_repository(namespace.name, key)
        builds[name] = ServiceBuild(
            definition=definition,
            image=service["image"],
            is_active=key not in inactive,
            has_image=has_image,
            prefers_registry=has_image and policy not in _BUILD_POLICIES,
            errors=tuple(errors),
            warnings=tuple(build["warnings"]),
        )
    return builds


def _resolve_services(
    settings: BuildSettings, by_service: Mapping[str, str], build: Section, errors: list[str]
) -> BuildSettings:
    """Give each `service:` context its service's full name, or its image if it has no build."""
    contexts = {}
    for name, source in settings.NamedContexts.items():
        key = source.removeprefix(SERVICE_SCHEME)
        if key != source and key not in by_service:
            errors.append(build.locate("additional_contexts").describe(f"{key} is not a service"))
        else:
            contexts[name] = source if key == source else by_service[key]
    return structs.replace(settings, NamedContexts=contexts)


def derive_repository(stack: str, service: str) -> str:
    """Return `STACK-SERVICE` as Compose names an image, made valid where necessary."""
    name = f"{stack}-{service}".lower()
    try:
        return parse_normalized(name).familiar_name
    except InvalidReference:
        return re.sub(r"[^a-z0-9]+", "-", name).strip("-")


def _convert_build(
    build: Section,
    service: Section,
    secrets: Mapping[str, Section],
    read_file: ReadFile,
    errors: list[str],
) -> BuildDefinition:
    contexts = {MAIN_CONTEXT: build.get("context", build["directory"])}
    contexts |= build.get("additional_contexts", {})
    directories = {
        name: path
        for name, path in sorted(contexts.items())
        if not is_url(path) and not path.startswith((IMAGE_SCHEME, SERVICE_SCHEME))
    }
    main_context = contexts.pop(MAIN_CONTEXT)
    if build.get("dockerfile") and "dockerfile_inline" in build:
        location = build.locate("dockerfile_inline")
        errors.append(location.describe("cannot be combined with dockerfile"))
    values: dict[str, bytes] = {}
    for reference in build.get("secrets", ()):
        try:
            value = _read_secret(reference, secrets, read_file)
        except ComposeError as error:
            errors.append(error.message)
            continue
        values[reference.get("target") or reference["source"]] = value
    network = build.get("network", "")
    settings = BuildSettings(
        Remote="" if MAIN_CONTEXT in directories else main_context,
        Dockerfile=build.get("dockerfile") or "Dockerfile",
        Target=build.get("target", ""),
        Args={name: value for name, value in build.get("args", {}).items() if value is not None},
        Labels=dict(build.get("labels", {})),
        NamedContexts={
            name: f"local:{name}" if name in directories else source
            for name, source in contexts.items()
        },
        Network="" if network in _DEFAULT_NETWORKS else network,
        Hosts=tuple(line.partition(" ")[::-2] for line in build.get("extra_hosts", ())),
        CacheFrom=tuple(filter(None, build.get("cache_from", ()))),
        ShmBytes=build.get("shm_size", 0),
        Ulimits=tuple((name, *limits) for name, limits in sorted(build.get("ulimits", {}).items())),
        NoCache=build.get("no_cache", False),
        Pull=build.get("pull", False),
    )
    platform, platforms = service.get("platform", "").lower(), build.get("platforms", ())
    if "/" in platform and platforms and not any(p.startswith(platform) for p in platforms):
        errors.append(build.locate("platforms").describe("must include the service's platform"))
    return BuildDefinition(
        settings=settings,
        directories=directories,
        dockerfile=build.get("dockerfile", ""),
        inline=build.get("dockerfile_inline"),
        platforms=(platform,) if "/" in platform else tuple(sorted(platforms)),
        secrets=values,
    )


def _read_secret(reference: Section, secrets: Mapping[str, Section], read_file: ReadFile) -> bytes:
    """Return the value of a build's secret. Errors: ComposeError."""
    key = reference["source"]
    secret = secrets.get(key)
    if secret is None:
        text = f"{key} is not defined under the top-level key secrets"
    elif secret.get("external") or not secret.keys() & {"file", "environment"}:
        text = f"a build's secret needs `file` or `environment`, and {key} has neither"
    elif "file" not in secret and secret["environment"][1] is None:
        text = f"the variable {secret['environment'][0]} of the secret {key} is not set"
    else:
        value: bytes = (
            read_file(secret["file"], secret.locate("file"))
            if "file" in secret
            else secret["environment"][1].encode(errors="surrogateescape")
        )
        if len(value) <= MAX_SECRET_BYTES:
            return value
        text = f"the secret {key} is larger than {MAX_SECRET_BYTES >> 10} KiB"
    raise ComposeError(reference.location.describe(text))
