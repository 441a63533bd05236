/** The statistics behind a page's graphs, for the period that the address chooses. */

import type { Paged } from "~/api/http";
import { withQuery } from "~/core/url";
import { useQuery } from "./query";
import { useParams } from "./router";
import type { Stats } from "./summary";

/** Follow the objects that match the filters, the busiest first. Tasks keep only an hour. */
export function useHistory<Kind extends keyof Stats>(kind: Kind, filters: object | false) {
  const isDay = useParams().period === "day" && kind !== "tasks";
  const params = { filters, history: isDay ? 86_400 : 3600, sort: "cpu" };
  return useQuery<Paged<Stats[Kind]>>(filters && withQuery(`/cluster/stats/${kind}`, params), {
    everyMs: isDay ? 15_000 : 5000,
    ignoresEvents: true,
  });
}
