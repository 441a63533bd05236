"""Compare ordered builds with the deployed images, and select the builds that must run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from skep.api.errors import SkepError
from skep.api.labels.table.services import BUILT_FILES, BUILT_ON, BUILT_WITH
from skep.api.types.deploys.stack_builds import PlannedBuild
from skep.api.types.services import ServiceSpec
from skep.client.builds.plan import (
    BuildGroup,
    PendingBuild,
    explain_build,
    explain_forced_build,
    pin_service,
)
from skep.client.builds.source import BuildSource


def compute_inputs(sources: Mapping[BuildGroup, BuildSource]) -> list[str]:
    """Return the digest of each build's inputs, which include the inputs of its bases."""
    digests: dict[BuildGroup, str] = {}
    for group, source in sources.items():
        bases = {name: b if isinstance(b, str) else digests[b] for name, b in group.bases.items()}
        digests[group] = source.compute_digest(bases)
    return [*digests.values()]


def select_outdated(
    sources: Mapping[BuildGroup, BuildSource], plans: Sequence[PlannedBuild]
) -> tuple[list[PendingBuild], list[ServiceSpec]]:
    """Return the builds to run, and the services that keep their images. Errors: SkepError."""
    builds: dict[BuildGroup, PendingBuild] = {}
    pinned = []
    for (group, source), plan in zip(sources.items(), plans, strict=True):
        reasons = (
            f"its base {b.repository} is built" for b in group.built_bases if builds[b].reason
        )
        inherited = next(reasons, "")
        build = builds[group] = PendingBuild(group, source, plan, [], "")
        for service in group.services:
            deployed = plan.Deployed.get(service.Name)
            if reason := (deployed and inherited) or explain_build(source, deployed):
                build.services.append(service)
                build.reason = build.reason or reason
            elif deployed is not None:
                records = group.list_records(plan, BUILT_FILES.read(deployed.Records))
                if base := BUILT_ON.read(deployed.Records):
                    records[BUILT_ON.name] = base
                # An image from before this record gets none, or its stack would seem changed.
                if BUILT_WITH.is_set(deployed.Records) and plan.Settings:
                    records[BUILT_WITH.name] = plan.Settings
                pinned.append(pin_service(service, replace(deployed, Records=records)))
        build.reason = build.reason or inherited or explain_forced_build(source)
    needed = {group for group, build in builds.items() if build.services}
    for group in reversed(builds):
        needed.update(group.built_bases if group in needed else ())
    return [_prepare(build) for group, build in builds.items() if group in needed], pinned


def _prepare(build: PendingBuild) -> PendingBuild:
    """Check that a build can run, and let a current base reuse its image. Errors: SkepError."""
    group, plan = build.group, build.plan
    name = build.services[0].Name if build.services else build.name
    if plan.Problem:
        raise SkepError(f"cannot build for {name}: {plan.Problem}")
    if group.built_bases and not plan.HasBases:
        raise SkepError(
            f"cannot build for {name}: it uses the build of {group.built_bases[0].repository}, "
            "which needs Skep 0.5.0 on the managers; upgrade them, or push that image first"
        )
    if group.services and not build.services:
        build.reuse = f"{group.repository}@{plan.Deployed[group.services[0].Name].Digest}"
    build.reason = build.reason or "another build uses it"
    return build
