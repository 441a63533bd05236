"""Build a promotion's failover members on the images of the source's single servers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from skep.api.labels.table.services import BUILT_DATABASE, BUILT_ON
from skep.api.references import parse_normalized
from skep.api.types.deploys.promotion import PromotedImage, RunningRelease
from skep.api.types.deploys.stack_builds import DeployedBuild
from skep.api.types.services import ServiceSpec
from skep.client.builds.core.outline import to_image_source
from skep.client.builds.core.promotion import pin_member_base
from skep.client.builds.order import order_builds
from skep.client.builds.outdated import compute_inputs, select_outdated
from skep.client.builds.plan import BuildGroup, PendingBuild, fetch_build_plans
from skep.client.compose.core.builds import ServiceBuild
from skep.client.compose.core.failover import BASE_SUFFIX
from skep.client.connection.api_client import ApiClient


@dataclass(kw_only=True)
class MemberPlanner:
    """Collects the members' builds, the members that are current, and the bases to copy.

    rebuilds_unknown:  also build a member whose base has an unknown digest.
    """

    api: ApiClient
    stack: str
    builds: Mapping[str, ServiceBuild]
    release: RunningRelease
    rebuilds_unknown: bool
    pending: list[PendingBuild] = field(default_factory=list)
    pinned: list[ServiceSpec] = field(default_factory=list)
    copies: list[PromotedImage] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def add(self, service: ServiceSpec) -> None:
        """Plan a service, if it is a member whose base the source runs. Errors: SkepError."""
        key = service.Name.removeprefix(f"{self.stack}_")
        build, image = self.builds.get(service.Name), self.release.Images.get(key)
        if build is None or image is None or not build.member_base:
            return
        spare = {name: b for name, b in self.builds.items() if name == service.Name + BASE_SUFFIX}
        if (base := pin_member_base(build.member_base, image, is_built=bool(spare))) is None:
            return
        needs_copy = image.IsLocal or base.name != parse_normalized(image.Image).name
        if needs_copy:  # a scope may tag only names of its own
            base = parse_normalized(f"{build.image}-base:latest@{base.digest}")
        group = BuildGroup(build.definition, [service], build.image, node_ids=image.NodeIDs)
        sources = order_builds([group], spare, lambda _service: str(base))
        [plan] = fetch_build_plans(self.api, self.stack, [group], compute_inputs(sources))
        # A tag's digest is no input, or a later deploy without --from would restart the database.
        group.bases[to_image_source(build.member_base)] = str(base)
        group.database = BUILT_DATABASE.read(image.Labels) or group.database
        deployed = plan.Deployed.get(service.Name)
        if deployed and self._has_other_base(deployed, base.digest):
            plan = replace(plan, Deployed={service.Name: replace(deployed, IsCurrent=False)})
        pending, pinned = select_outdated(sources, [plan])
        self.pending += pending
        self.pinned += pinned
        if pending:
            labels = {**service.Labels, BUILT_ON.name: base.digest}
            pending[0].services = [replace(service, Labels=labels)]
            if needs_copy:
                copy = PromotedImage(Service=key, Image=base.familiar, NodeID=plan.NodeID)
                self.copies.append(copy)
        elif not BUILT_ON.is_set(pinned[0].Labels):
            self.warnings.append(
                f"service {key} keeps its own image, whose {build.member_base} may differ from "
                f"that of {self.release.Stack}: to follow that stack from now on, add --pull once"
            )

    def _has_other_base(self, deployed: DeployedBuild, digest: str) -> bool:
        known = BUILT_ON.read(deployed.Records)
        return known != digest if known else self.rebuilds_unknown
