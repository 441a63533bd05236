import type { Paged } from "~/api/http";
import type { ServiceStats } from "~/api/types";
import { formatNumber } from "~/core/format";
import { withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";
import { listTrafficColumns } from "~/widgets/traffic";

const PARAMS = { filters: { label: ["skep.http.port"] }, sort: "requests", limit: 5 };

/** The HTTP services with the most requests; nothing if there is none. */
export function BusiestServices() {
  const target = useMay()("list service") && withQuery("/cluster/stats/services", PARAMS);
  const { data } = useQuery<Paged<ServiceStats>>(target, { ignoresEvents: true });
  if (!data?.Items.some((service) => service.Traffic)) return null;
  return (
    <Card title="Traffic">
      <Table
        rows={data.Items}
        getKey={(service) => service.ID}
        columns={[
          { title: "Service", cell: ({ Name }) => <ObjectLink kind="service" name={Name} /> },
          ...listTrafficColumns(data.Items, (service) => service.Traffic),
        ]}
      />
      {data.Total > data.Items.length && (
        <footer>
          The {data.Items.length} busiest of {formatNumber(data.Total)}
        </footer>
      )}
    </Card>
  );
}
