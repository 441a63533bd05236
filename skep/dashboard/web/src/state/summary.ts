/** Queries of /cluster/summary and /cluster/stats, which the managers filter and page. */

import type { Paged } from "~/api/http";
import type * as api from "~/api/types";
import { type Params, withQuery } from "~/core/url";
import { type Query, useQuery } from "./query";
import { useParams } from "./router";

export const PAGE_SIZE = 25;

export interface Summaries {
  stacks: api.StackSummary;
  services: api.ServiceSummary;
  tasks: api.TaskSummary;
  nodes: api.NodeSummary;
  secrets: api.SecretSummary;
}

export interface Stats {
  services: api.ServiceStats;
  tasks: api.TaskStats;
  nodes: api.NodeStats;
}

export function usePageNumber(): number {
  return Math.max(Number.parseInt(useParams().page ?? "", 10) || 1, 1);
}

/** Follow the page of a list that the address chooses. */
export function useList<Kind extends keyof Summaries>(kind: Kind, filters: Params = {}) {
  const page = { offset: (usePageNumber() - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  const params = { ...filters, search: useParams().search, ...page };
  return useQuery<Paged<Summaries[Kind]>>(withQuery(`/cluster/summary/${kind}`, params));
}

/** Follow one object, by its name or id. */
export function useSummary<Kind extends keyof Summaries>(
  kind: Kind,
  ref: string,
): Query<Summaries[Kind]> {
  const query = useQuery<Paged<Summaries[Kind]>>(withQuery(`/cluster/summary/${kind}`, { ref }));
  return { ...query, data: query.data?.Items[0] };
}

/** Follow the current usage of a list's rows. Returns a function that finds a row's usage. */
export function useUsage<Kind extends keyof Stats>(kind: Kind, list: Query<Paged<{ ID: string }>>) {
  const id = list.data?.Items.map((row) => row.ID) ?? [];
  const target = id.length > 0 && withQuery(`/cluster/stats/${kind}`, { filters: { id } });
  const { data } = useQuery<Paged<Stats[Kind]>>(target, { ignoresEvents: true });
  return (row: { ID: string }) => data?.Items.find((stats) => stats.ID === row.ID);
}
