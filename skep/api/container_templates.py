"""Expand template placeholders in a service's container spec.

Managers validate templates by expanding them with sample values; agents use the task's own values.
Source: `docker service create`, which accepts placeholders in `--hostname`, `--env` and `--mount`.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct, UnsetType, field
from msgspec.structs import replace

from skep.api.templates.errors import TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.swarm_functions import PLACEHOLDER_FUNCTIONS
from skep.api.templates.values import Missing, Record, encode_map
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions

Expand = Callable[[str], str]

TEMPLATE_NAME = "expansion"


class TemplateContext(Struct, frozen=True, kw_only=True):
    """The values for template placeholders. In a global service, the task's slot is the node id."""

    service_id: str
    service_name: str
    service_labels: dict[str, str] = field(default_factory=dict)
    node_id: str
    node_hostname: str
    node_os: str
    node_architecture: str
    task_id: str
    task_name: str
    task_slot: str

    def to_record(self) -> Record:
        """Return the context as the Go struct that is passed to the template as its data."""
        service = {
            b"ID": self.service_id.encode(),
            b"Name": self.service_name.encode(),
            b"Labels": encode_map(self.service_labels),
        }
        platform = {b"Architecture": self.node_architecture.encode(), b"OS": self.node_os.encode()}
        node = {
            b"ID": self.node_id.encode(),
            b"Hostname": self.node_hostname.encode(),
            b"Platform": Record("template.Platform", platform),
        }
        task = {
            b"ID": self.task_id.encode(),
            b"Name": self.task_name.encode(),
            b"Slot": self.task_slot.encode(),
        }
        parts = {
            b"Service": Record("template.Service", service),
            b"Node": Record("template.Node", node),
            b"Task": Record("template.Task", task),
        }
        return Record("*template.Context", parts)


def build_expander(
    context: TemplateContext, budget: Budget, missing: Missing | None = None
) -> Expand:
    """Return a function that expands the placeholders in a string, or raises TemplateError."""
    record = None

    def expand(text: str) -> str:
        nonlocal record
        if "{{" not in text:
            return text
        if record is None:
            record = context.to_record()
        output = render(
            TEMPLATE_NAME, text.encode(), record, PLACEHOLDER_FUNCTIONS, budget, missing=missing
        )
        return output.decode(errors="replace")

    return expand


def expand_container(
    spec: ContainerSpec, context: TemplateContext, budget: Budget
) -> ContainerSpec:
    """Return a spec with the placeholders of its hostname, environment and mounts expanded.

    Errors:  TemplateError.
    """
    return map_templates(spec, build_expander(context, budget))


def is_valid_template(text: str) -> bool:
    """Return whether a template expands without errors for a sample task."""
    dummy = "0" * 64  # long enough for templates that call `slice`
    context = TemplateContext(
        service_id=dummy, service_name=dummy, node_id=dummy, node_hostname=dummy, node_os=dummy,
        node_architecture=dummy, task_id=dummy, task_name=dummy, task_slot="1",
    )  # fmt: skip
    try:
        build_expander(context, Budget())(text)
    except (TemplateError, UnicodeEncodeError):
        return False
    return True


def map_templates(spec: ContainerSpec, expand: Expand) -> ContainerSpec:
    """Return a spec with `expand` applied to each field that may contain a template."""
    return replace(
        spec,
        Hostname=expand(spec.Hostname),
        Env=[expand(variable) for variable in spec.Env],
        Mounts=[_expand_mount(mount, expand) for mount in spec.Mounts],
    )


def _expand_mount(mount: Mount, expand: Expand) -> Mount:
    source = mount.Source if isinstance(mount.Source, UnsetType) else expand(mount.Source)
    options = mount.VolumeOptions
    if isinstance(options, VolumeOptions):
        options = _expand_volume_options(options, expand)
    return replace(mount, Source=source, Target=expand(mount.Target), VolumeOptions=options)


def _expand_volume_options(options: VolumeOptions, expand: Expand) -> VolumeOptions:
    driver = options.DriverConfig
    if isinstance(driver, VolumeDriverConfig):
        driver = replace(driver, Options=_expand_values(driver.Options, expand))
    return replace(options, Labels=_expand_values(options.Labels, expand), DriverConfig=driver)


def _expand_values(
    options: dict[str, str] | UnsetType | None, expand: Expand
) -> dict[str, str] | UnsetType | None:
    return {key: expand(value) for key, value in options.items()} if options else options


MAX_HOSTNAME_BYTES = 64  # sethostname(2)

# Sample values for validating templates. They have the maximum length, so that `slice` succeeds.
SAMPLE_CONTEXT = TemplateContext(
    service_id="serviceid".ljust(25, "0"),
    service_name="servicename",
    node_id="nodeid".ljust(25, "0"),
    node_hostname="nodeHostname".ljust(MAX_HOSTNAME_BYTES, "0"),
    node_os="linux",
    node_architecture="architecture",
    task_id="taskid".ljust(25, "0"),
    task_name="taskname".ljust(MAX_HOSTNAME_BYTES, "0"),
    task_slot="1",
)
