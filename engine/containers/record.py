"""The stored record of a container: its configuration and its state."""

from __future__ import annotations

from msgspec import Struct, field

from engine.containers.core.container_state import LifecycleState
from engine.containers.core.health import HealthState
from engine.runtime.core.mount_record import MountRecord
from skep.api.types.containers import ContainerConfig, HostConfig
from skep.api.types.networks import EndpointSettings, PortBinding
from skep.registry.core.manifest import Descriptor


class ContainerRecord(Struct, frozen=True, kw_only=True):
    """A stored container. `config` is the request merged with the image's configuration.

    `name` has no leading slash. `created_ns` is a Unix time. `chain_ids` are the image's layers,
    base first. `endpoints` and `ports` describe the most recent network sandbox; before the first
    start, `endpoints` equals `requested_endpoints`. `restart_count` is the number of restarts
    triggered by the restart policy. `health` is None without a health check, and is written to disk
    when its status changes. `secret_env` maps each secret environment variable to the host file
    that holds its value. `secret_env_files` maps each variable from an env-file secret to its file.
    `secret_files` are the host files of all its secrets, which are masked in stored output.

    `owner` is the container's stack. It is None in records written before the field was added.
    `is_confined` limits the container to the networks that its access scope may use, which is
    checked at each start (see `confinement`). If confinement changed the `NetworkMode`,
    `requested_network_mode` holds the original value, which is reported to clients. `is_restricted`
    marks the image as untrusted, because a user restricted by the access policy may have chosen it.
    `task_stack` is the stack in the labels of a task's service. `task_scope` is the scope that the
    task's owner was in when the container was created. `real_paths` maps the destination of each
    writable folder to the data that it led to at the last start (see `exclusive_mounts`).
    """

    id: str
    name: str
    created_ns: int
    image_id: str
    image_ref: str
    chain_ids: list[str]
    config: ContainerConfig
    host_config: HostConfig
    path: str
    args: list[str]
    state: LifecycleState
    mounts: list[MountRecord] = field(default_factory=list)
    requested_endpoints: dict[str, EndpointSettings] = field(
        name="asked_endpoints", default_factory=dict
    )
    endpoints: dict[str, EndpointSettings] = field(default_factory=dict)
    ports: dict[str, list[PortBinding] | None] = field(default_factory=dict)
    restart_count: int = 0
    stopped_by_user: bool = False
    log_path: str = ""
    sandbox_key: str = ""
    runtime: str = ""
    health: HealthState | None = None
    secret_env: dict[str, str] = field(default_factory=dict)
    secret_env_files: dict[str, str] = field(default_factory=dict)
    secret_files: list[str] = field(default_factory=list)
    owner: str | None = None
    is_confined: bool = False
    requested_network_mode: str = ""
    is_restricted: bool = False
    image_manifest: Descriptor | None = None
    apparmor_profile: str = ""  # the profile used for the last start
    process_label: str = ""  # the SELinux process label
    mount_label: str = ""
    task_stack: str = ""
    task_scope: str = ""
    real_paths: dict[str, str] = field(default_factory=dict)

    @property
    def stack(self) -> str:
        """The stack that owns the container; "" if there is none."""
        return self.owner or ""

    @property
    def is_task(self) -> bool:
        """Whether the container belongs to a service's task."""
        return "com.docker.swarm.task" in (self.config.Labels or {})
