"""List secrets as compact summary rows, with search and pagination."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial

from manager.monitoring.summaries.batching import render_page, select_by_name
from manager.reporting.search import SummaryQuery
from manager.routing.env import ClusterEnv
from manager.secrets.core.expiry import get_expiry
from manager.secrets.core.label_references import SWARM_REFERRER
from manager.secrets.core.usage import (
    LabelUses,
    collect_label_uses,
    get_specs_by_role,
    list_services_using,
)
from manager.secrets.sources import find_source
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.tables import SECRETS
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import (
    get_current_since_ns,
    get_number,
    get_original_name,
    is_older_version,
    list_versions,
)
from manager.state.refs import resolve
from skep.api.labels.table.secrets import SEALED
from skep.api.types.monitoring.summaries import SecretSummary, SummaryPage
from skep.process.times import to_api_time


async def summarize_secrets(env: ClusterEnv, query: SummaryQuery) -> SummaryPage[SecretSummary]:
    """Return a page of secrets, each in its current version. Errors: NoSuchSecret, AmbiguousRef."""

    def matches(secret: Secret) -> bool:
        is_listed = not (secret.is_internal or is_older_version(secret))
        return is_listed and query.matches(secret.spec.Name)

    view = env.store.view()
    candidates: Iterable[Secret] = view.secrets
    if query.ref:
        name = get_original_name(resolve(SECRETS, view.secrets, query.ref))
        candidates = [resolve(SECRETS, view.secrets, name)]
    secrets = await select_by_name(candidates, matches, lambda secret: secret.spec.Name)
    render = partial(_render, view, await asyncio.to_thread(collect_label_uses, view))
    return await render_page(query.select_page(secrets), len(secrets), render)


def _render(view: View, label_uses: LabelUses, secret: Secret) -> SecretSummary:
    expiry, source = get_expiry(secret), find_source(secret.spec)
    return SecretSummary(
        ID=secret.id,
        Name=secret.spec.Name,
        Stack=get_owner(secret),
        Version=get_number(view.secrets, secret),
        Source=source.name if source else "sealed" if SEALED.is_set(secret.spec.Labels) else "",
        Services=_count_services(view, label_uses, secret),
        CreatedAt=to_api_time(get_current_since_ns(secret)),
        ExpiresAt="" if expiry is None else to_api_time(expiry.end_ns),
    )


def _count_services(view: View, label_uses: LabelUses, secret: Secret) -> int:
    ids = {version.id for version in list_versions(view.secrets, secret.spec.Name)}
    names = {
        service.spec.Name
        for service in list_services_using(view, ids)
        for spec in get_specs_by_role(view, service).values()
        if not ids.isdisjoint(list_secret_and_config_ids(spec.TaskTemplate))
    }
    names.update(referrer for id_ in ids for referrer, _ in label_uses.get(id_, ()))
    return len(names - {SWARM_REFERRER})
