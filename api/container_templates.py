"""Placeholders in a service's containers: which parts may hold them, and what they stand for.

Managers fill them with samples to see that they can be filled, agents with the task's own.
Source: docker service create, `--hostname`, `--env` and `--mount` may hold placeholders.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from msgspec import Struct, UnsetType, field
from msgspec.structs import replace

from api.templates.execute import render
from api.templates.limits import Budget
from api.templates.swarm_functions import PLACEHOLDER_FUNCTIONS
from api.templates.values import Record, encode_map
from api.types.container_spec import ContainerSpec
from api.types.containers import Mount, VolumeDriverConfig, VolumeOptions

Expand = Callable[[str], str]

TEMPLATE_NAME = "expansion"


class TemplateContext(Struct, frozen=True, kw_only=True):
    """What placeholders stand for; a task of a global service has its node's id as slot."""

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
        """Return the context as templates see it."""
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


def expand_container(
    spec: ContainerSpec, context: TemplateContext, budget: Budget
) -> ContainerSpec:
    """Return a spec with the placeholders of its hostname, environment and mounts filled in.

    Errors:  TemplateError.
    """
    data = cache(context.to_record)

    def fill(text: str) -> str:
        if "{{" not in text:
            return text
        output = render(TEMPLATE_NAME, text.encode(), data(), PLACEHOLDER_FUNCTIONS, budget)
        return output.decode(errors="replace")

    return replace(
        spec,
        Hostname=fill(spec.Hostname),
        Env=[fill(each) for each in spec.Env],
        Mounts=[_mount(each, fill) for each in spec.Mounts],
    )


def _mount(mount: Mount, fill: Expand) -> Mount:
    source = mount.Source if isinstance(mount.Source, UnsetType) else fill(mount.Source)
    options = mount.VolumeOptions
    if isinstance(options, VolumeOptions):
        options = _options(options, fill)
    return replace(mount, Source=source, Target=fill(mount.Target), VolumeOptions=options)


def _options(options: VolumeOptions, fill: Expand) -> VolumeOptions:
    driver = options.DriverConfig
    if isinstance(driver, VolumeDriverConfig):
        driver = replace(driver, Options=_values(driver.Options, fill))
    return replace(options, Labels=_values(options.Labels, fill), DriverConfig=driver)


def _values(
    options: dict[str, str] | UnsetType | None, fill: Expand
) -> dict[str, str] | UnsetType | None:
    return {key: fill(value) for key, value in options.items()} if options else options
