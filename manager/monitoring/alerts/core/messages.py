"""Make a finding's message fit for a webhook, whose readers need no right in the cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.private_texts import collect_private_texts
from manager.state.queries.stacks import list_services
from skep.api.private_texts import hide_quotes
from skep.api.types.monitoring.overview import Finding

_NAME: Final = re.compile(r"[\w-]+")


def to_public_message(view: View, finding: Finding) -> str:
    """Return a finding's message without the private values of the services that it concerns."""
    return hide_quotes(finding.Message, collect_private_texts(view, _iter_services(view, finding)))


def _iter_services(view: View, finding: Finding) -> Iterator[Service]:
    """Yield the services that a finding names, or that mount its volume."""
    names = {finding.Name, *_NAME.findall(finding.Message)}
    yield from filter(None, (view.services.find(name=name) for name in names))
    if finding.Kind == "volume":
        for service in list_services(view, finding.Stack) if finding.Stack else view.services:
            container = service.spec.TaskTemplate.ContainerSpec
            if container and any(mount.Source == finding.Name for mount in container.Mounts):
                yield service
