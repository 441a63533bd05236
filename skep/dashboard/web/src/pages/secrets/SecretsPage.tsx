import { formatCount } from "~/core/format";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useList } from "~/state/summary";
import { SearchBox } from "~/ui/filters";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { Expiry, RelativeTime } from "~/ui/Time";

export function SecretsPage() {
  useEvents({ type: ["secret", "service"] });
  const list = useList("secrets");
  const command = useMay()("create secret") && "docker secret create db-password password.txt";
  return (
    <>
      <PageHeader title="Secrets" subtitle="The dashboard never shows a secret's value." />
      <Card title="All secrets" tools={<SearchBox label="Search secrets" />}>
        <PagedTable
          list={list}
          empty={<Empty icon="secrets" title="No secrets yet" command={command} />}
          columns={[
            { title: "Secret", cell: ({ Name }) => <ObjectLink kind="secret" name={Name} /> },
            { title: "Version", cell: ({ Version }) => `v${Version}` },
            { title: "Source", cell: ({ Source }) => Source || "user" },
            { title: "Used by", cell: ({ Services }) => formatCount(Services, "service") },
            { title: "Changed", cell: ({ CreatedAt }) => <RelativeTime time={CreatedAt} /> },
            {
              title: "Expires",
              cell: ({ ExpiresAt }) => (ExpiresAt ? <Expiry time={ExpiresAt} /> : "never"),
            },
          ]}
        />
      </Card>
    </>
  );
}
