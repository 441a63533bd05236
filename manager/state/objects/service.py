"""Services: their specs, endpoint, update status and job run, and their most recent revisions."""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.group import GroupRecord
from manager.state.objects.meta import StoredObject
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.cluster.autoscale import ScalingDecision
from skep.api.types.cluster_networks import Endpoint
from skep.api.types.services import ServiceSpec, UpdateStatus


class JobRun(Struct, frozen=True, gc=False, kw_only=True):
    """The current run of a job. Tasks of earlier runs do not count towards its completion.

    is_waiting:     the run has no tasks: the job's cron schedule has not fired yet, or a
                    stack rollback skipped a job that has no schedule.
    considered_ns:  the time up to which the cron schedule has been evaluated.
    is_on_demand:   `skep run` has started the run.
    """

    iteration: int = 0
    started_ns: int = 0
    is_waiting: bool = False
    considered_ns: int = 0
    is_on_demand: bool = False


class ImageCheck(Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """The result of verifying an image under the trust policy.

    fingerprint:  identifies the signer of the accepted signature, which expires at `expires_ns`.
    problem:      the reason why no signature was accepted.
    """

    image: str
    fingerprint: str = ""
    expires_ns: int | None = None
    problem: str = ""


class Service(StoredObject, frozen=True, kw_only=True):
    """A service.

    spec_version:   identifies the spec; each task records the version that it was created from. It
                    is the `meta.version_index` before the update, and is unique per service only.
    registry_auth:  the image's credentials, encoded as in X-Registry-Auth; never sent to clients.
    endpoint:       assigned by the allocator.
    job:            set for jobs only.
    is_removed:     the tasks are stopping, and the service is deleted after the last one has ended.
    """

    spec: ServiceSpec = field(default_factory=ServiceSpec)
    spec_version: int = 0
    previous_spec: ServiceSpec | None = None
    registry_auth: str = ""
    previous_spec_version: int = 0
    previous_registry_auth: str = ""
    endpoint: Endpoint = field(default_factory=Endpoint)
    update_status: UpdateStatus | None = None
    job: JobRun | None = None
    is_removed: bool = False
    scaling_decisions: list[ScalingDecision] = field(default_factory=list)
    """The autoscaler's most recent changes to the replica count, oldest first."""
    image_checks: list[ImageCheck] = field(default_factory=list)
    """The verification results for the service's most recent images, oldest first."""
    owner: str = ""
    """The owning stack; read it with `get_owner`."""
    confinement: Confinement = Confinement.NONE
    """Task restrictions. Nodes enforce them, since managers cannot see local volumes and images."""
    immediate_rollback_at: str = ""
    """The `StartedAt` of the last immediate rollback, which replaces all tasks at once."""
    started_releases: list[str] = field(default_factory=list)
    """Digests of recently started task templates, whose tasks no longer wait for dependencies."""
    group: GroupRecord | None = None
    """Set while the service is a replication group, or still has members."""


class Revision(StoredObject, frozen=True, kw_only=True):
    """The current spec of a service, or an earlier spec.

    `number` counts the service's revisions from 1. Tasks of the revision have its `spec_version`.
    `author` is the user that requested the change, "" if unknown.
    `stack_revision` is the number of the stack's revision that made the change; 0 for none.
    """

    service_id: str = ""
    number: int = 0
    spec_version: int = 0
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    registry_auth: str = ""
    author: str = ""
    stack_revision: int = 0
