"""Report the providers that logins cannot use."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from manager.reporting.finding import FindingSubject
from skep.api.types.overview import Finding, FindingLevel


def check_providers(failures: Mapping[str, str]) -> Iterator[Finding]:
    """Report each provider, by name, whose keys the leader failed to fetch at the last attempt."""
    for name, failure in failures.items():
        if failure:
            message = f"the last login could not fetch the keys of the provider {name}: {failure}"
            yield FindingSubject("cluster").report(
                FindingLevel.WARNING, "provider-unavailable", message, "skep access show"
            )
