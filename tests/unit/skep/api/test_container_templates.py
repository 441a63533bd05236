"""Expansion of placeholders in a container spec."""

from __future__ import annotations

from msgspec import UNSET

from skep.api.container_templates import TemplateContext, expand_container
from skep.api.templates.limits import Budget
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions


def test_placeholders_are_expanded_in_hostname_env_and_mounts() -> None:
    context = TemplateContext(
        service_id="s1",
        service_name="web",
        node_id="n1",
        node_hostname="box",
        node_os="linux",
        node_architecture="x86_64",
        task_id="t1",
        task_name="web.1.t1",
        task_slot="1",
    )
    options = VolumeOptions(
        Labels={"of": "{{.Task.Name}}"},
        DriverConfig=VolumeDriverConfig(Options={"host": "{{.Node.Hostname}}"}),
    )
    spec = ContainerSpec(
        Image="{{.Service.Name}}",
        Hostname="{{.Node.Hostname}}-{{.Node.Platform.OS}}",
        Env=["ID={{.Task.ID}}", "X=1"],
        Mounts=[
            Mount(Type="volume", Source="d-{{.Task.Slot}}", Target="/d", VolumeOptions=options),
            Mount(Type="tmpfs", Target="/{{.Node.ID}}"),
        ],
    )

    expanded = expand_container(spec, context, Budget())

    assert (expanded.Image, expanded.Hostname) == ("{{.Service.Name}}", "box-linux")
    assert expanded.Env == ["ID=t1", "X=1"]
    volume, tmpfs = expanded.Mounts
    assert (volume.Source, tmpfs.Source, tmpfs.Target) == ("d-1", UNSET, "/n1")
    assert isinstance(volume.VolumeOptions, VolumeOptions)
    assert volume.VolumeOptions.Labels == {"of": "web.1.t1"}
    assert volume.VolumeOptions.DriverConfig == VolumeDriverConfig(Options={"host": "box"})
