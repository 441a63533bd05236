"""Choose the image of each service, and the commit, for a deploy of another stack's release."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from skep.api.databases import is_database_server
from skep.api.errors import Conflict
from skep.api.labels.table.databases import MEMBER_PROGRAM
from skep.api.labels.table.services import BUILT_FROM, BUILT_WITH, SCHEDULE
from skep.api.references import Reference, parse_normalized
from skep.api.types.deploys.promotion import PromotedImage, ReleasedImage, RunningRelease
from skep.api.types.deploys.stack_builds import (
    PROMOTED_PREFIX,
    UNKNOWN_SOURCE,
    list_differing_settings,
)
from skep.api.types.deploys.stacks import DIRTY_SUFFIX, IMAGE_LABEL, StackSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement

_SHORT_COMMIT_LENGTH: Final = 7


class PromotionRefused(Conflict):
    """A stack's release cannot be promoted, and nothing was changed."""

    def __init__(self, source: str, reasons: Collection[str]) -> None:
        super().__init__("\n  ".join([f"cannot promote stack {source}:", *reasons]))


def choose_commit(release: RunningRelease, expected: str) -> str:
    """Return the commit to record, given the checkout's or --commit. Errors: PromotionRefused."""
    if not expected:
        return next(reversed(release.Commits), "")
    # Changes in this checkout affect only the settings; those in the source's may be in its images.
    if {expected, expected.removesuffix(DIRTY_SUFFIX)}.intersection(release.Commits):
        return expected
    for commit in release.Commits if len(expected) >= _SHORT_COMMIT_LENGTH else ():
        if commit.startswith(expected) and not commit.endswith(DIRTY_SUFFIX):
            return commit
    actual = next(reversed(release.Commits), "")
    state = (
        f"it runs the commit {actual}, not" if actual else "its commit is unknown, and may not be"
    )
    reason = (
        f"{state} {expected}: check out or tag the commit that it runs, or deploy this checkout "
        "there first. To promote its images anyway, "
        f"with this checkout's settings, add --commit={actual}"
    )
    raise PromotionRefused(release.Stack, [reason])


def pin_member_base(base: str, image: ReleasedImage, *, is_built: bool) -> Reference | None:
    """Return a member's base with the digest of the source's single server, if that runs it."""
    own, other = parse_normalized(base).with_default_tag(), parse_normalized(image.Image)
    is_same = (is_built and image.Labels) or _satisfies(other, own)
    return (
        own.with_digest(other.digest) if is_same and other.digest and not image.IsMember else None
    )


@dataclass(kw_only=True)
class ImageChoice:
    """Pins a stack's services to a release.

    deployed:   the images that the stack itself runs.
    built:      the services whose images the compose file builds, each with the value of
                `skep.built-with` that its own build would get, if any.
    platforms:  by service, the platforms of the nodes that could run it.
    derived:    the members that are built on the release's databases, and so are not pinned.
    copies:     the chosen images that no registry has.
    differences:  the request's `BuildDifferences`.
    """

    release: RunningRelease
    deployed: Mapping[str, ReleasedImage]
    built: Mapping[str, str]
    platforms: Mapping[str, Collection[str]]
    derived: Collection[str] = ()
    copies: list[PromotedImage] = field(default_factory=list)
    differences: dict[str, list[str]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    def pin_services(self, stack: StackSpec) -> list[ServiceSpec]:
        """Return the services with a digest. Errors: PromotionRefused with all reasons."""
        keys = [service.Name.removeprefix(f"{stack.Name}_") for service in stack.Services]
        if self.release.Images.keys().isdisjoint(keys):
            raise PromotionRefused(self.release.Stack, ["it has none of this file's services"])
        services, errors = [], []
        for key, service in zip(keys, stack.Services, strict=True):
            if service.Name in self.derived:
                self._compare_build(service, self.release.Images[key])
                continue
            try:
                services.append(self._pin(key, service))
            except Conflict as error:
                errors.append(f"service {key}: {error.message}")
        if errors:
            raise PromotionRefused(self.release.Stack, errors)
        return services

    def _pin(self, key: str, service: ServiceSpec) -> ServiceSpec:
        source, image = self.release.Stack, self.release.Images.get(key)
        if image is None:
            return self._keep(key, service, f"{source} lacks it")
        if image.IsMember != _is_member(service):
            form = "with failover" if image.IsMember else f"as one server of {image.Image}"
            return self._keep(key, service, f"{source} runs it {form}")
        own, other = _get_reference(service), parse_normalized(image.Image)
        is_same_build = service.Name in self.built and bool(image.Labels)
        if not is_same_build and own.name != other.name:
            return self._keep(key, service, f"{source} runs it with {other.familiar_name}")
        # The source may be trying a new version, whose upgrade of the data cannot be undone.
        if not is_same_build and _is_database(service) and not _satisfies(other, own):
            return self._keep(key, service, f"{source} runs it with {other.familiar}")
        if not other.digest:
            raise Conflict(
                f"{source} runs {other.familiar} without a digest, so its nodes may differ: "
                "deploy it again while the tag can be resolved"
            )
        self._check_platforms(service, image)
        if is_same_build:
            self._compare_build(service, image)
        chosen = own.with_digest(other.digest) if is_same_build else other
        if not _satisfies(chosen, own):
            self.warnings.append(
                f"service {key} gets {chosen.familiar} from {source}, not the file's {own.familiar}"
            )
            service = replace(service, Labels={**service.Labels, IMAGE_LABEL: chosen.familiar})
        if image.IsLocal or chosen.name != other.name:
            self.copies.append(PromotedImage(Service=key, Image=chosen.familiar))
        return _with_image(service, replace(_mark_promoted(image), Image=chosen.familiar))

    def _compare_build(self, service: ServiceSpec, image: ReleasedImage) -> None:
        if wanted := self.built.get(service.Name):
            names = list_differing_settings(BUILT_WITH.read(image.Labels), wanted)
            if names != []:
                self.differences[service.Name] = names or []

    def _keep(self, key: str, service: ServiceSpec, reason: str) -> ServiceSpec:
        """Pin a service that the release has no image for. The application's code must not lag."""
        own, image = _get_reference(service), self.deployed.get(key)
        if service.Name in self.built and not _is_member(service):
            remedy = "deploy this build there first, with `replicas: 0` if necessary"
            if SCHEDULE.is_set(service.Labels):
                remedy += ". A preview has a scheduled job only if its own overlay sets `schedule`"
            elif service.Mode.ReplicatedJob is not None:
                remedy += ". A preview has a smoke test only if its overlay sets `rollout.strategy`"
            raise Conflict(f"the file builds its image, but {reason}: {remedy}")
        if own.digest:
            return service
        if image is not None and image.IsMember == _is_member(service):
            running = parse_normalized(image.Image)
            if running.digest and _satisfies(running, own):
                self.warnings.append(f"service {key} keeps its own image, since {reason}")
                return _with_image(service, image)
        remedy = "write its digest in the file"
        if _is_member(service):
            remedy = "deploy the same database there first"
        raise Conflict(
            f"{reason}, and a promotion neither builds nor looks up {own.familiar}: {remedy}, or "
            "deploy once without --from"
        )

    def _check_platforms(self, service: ServiceSpec, image: ReleasedImage) -> None:
        """Require all platforms that a build would have, and one for an image from a registry."""
        offered = {platform.Architecture or "arm" for platform in image.Platforms}
        needed = self.platforms.get(service.Name, ())
        missing = [platform for platform in needed if platform.split("/")[1] not in offered]
        if offered and missing and (image.Labels or len(missing) == len(needed)):
            raise Conflict(
                f"its image in {self.release.Stack} lacks {', '.join(missing)}: deploy that stack "
                "again with a node of that platform, or restrict the service with `platform` or "
                "constraints"
            )


def _get_reference(service: ServiceSpec) -> Reference:
    assert service.TaskTemplate.ContainerSpec is not None
    return parse_normalized(service.TaskTemplate.ContainerSpec.Image).with_default_tag()


def _satisfies(image: Reference, wanted: Reference) -> bool:
    is_same_tag = (image.name, image.tag) == (wanted.name, wanted.tag)
    return is_same_tag and wanted.digest in ("", image.digest)


def _is_database(service: ServiceSpec) -> bool:
    container = service.TaskTemplate.ContainerSpec
    assert container is not None
    command = [*container.Command, *container.Args]
    return is_database_server(container.Image, command, service.Labels)


def _is_member(service: ServiceSpec) -> bool:
    assert service.TaskTemplate.ContainerSpec is not None
    return MEMBER_PROGRAM in service.TaskTemplate.ContainerSpec.Command


def _mark_promoted(image: ReleasedImage) -> ReleasedImage:
    label = BUILT_FROM.read(image.Labels)
    if not label or label.startswith((PROMOTED_PREFIX, UNKNOWN_SOURCE)):
        return image
    return replace(image, Labels={**image.Labels, BUILT_FROM.name: PROMOTED_PREFIX + label})


def _with_image(service: ServiceSpec, image: ReleasedImage) -> ServiceSpec:
    template = service.TaskTemplate
    assert template.ContainerSpec is not None
    placement = template.Placement or Placement()
    template = replace(
        template,
        ContainerSpec=replace(template.ContainerSpec, Image=image.Image),
        Placement=replace(placement, Platforms=placement.Platforms or image.Platforms),
    )
    return replace(service, Labels={**image.Labels, **service.Labels}, TaskTemplate=template)
