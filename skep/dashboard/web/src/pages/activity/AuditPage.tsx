import type { AuditRecord, AuditPage as AuditRecords } from "~/api/types";
import { capitalize } from "~/core/format";
import { sh } from "~/core/shell";
import { withQuery } from "~/core/url";
import { useEvents } from "~/state/events";
import { refreshAll, useQuery } from "~/state/query";
import { setParams, useParams } from "~/state/router";
import { PAGE_SIZE } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { Command } from "~/ui/Command";
import { SearchBox, Select } from "~/ui/filters";
import { Card, PageHeader } from "~/ui/layout";
import { Empty, Loaded, Notice } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Timestamp } from "~/ui/Time";

const RESULTS = ["succeeded", "started", "refused", "revoked", "failed", "cancelled", "unknown"];

export function AuditPage() {
  useEvents({ type: ["access"] });
  const { user, stack, object, result, until } = useParams();
  const filters = { user, stack, object, result, until };
  // A search reads files on every node, so it is repeated seldom.
  const query = useQuery<AuditRecords>(
    withQuery("/cluster/audit", { ...filters, limit: PAGE_SIZE }),
    { everyMs: 60_000, ignoresEvents: true },
  );
  const flags = Object.entries(filters).map(([name, value]) =>
    value ? sh` --${name} ${value}` : "",
  );
  const tools = (
    <>
      <Select
        label="Result"
        param="result"
        options={["", ...RESULTS].map((name) => [name, capitalize(name || "any result")])}
      />
      <SearchBox label="User name" param="user" />
      <SearchBox label="Stack name" param="stack" />
      <SearchBox label="Object name" param="object" />
    </>
  );
  return (
    <>
      <PageHeader
        title="Audit"
        subtitle="Changes, logins, terminals, log access and refused requests."
      >
        <button type="button" onClick={refreshAll}>
          Refresh
        </button>
      </PageHeader>
      {query.data?.Warnings.map((text) => (
        <Notice key={text} tone="warning">
          {capitalize(text)}
        </Notice>
      ))}
      <Card title="Records" tools={tools}>
        <Loaded query={query}>
          {({ Records, HasMore }) => (
            <>
              <RecordTable records={Records} />
              <footer hidden={!until && !HasMore}>
                <button type="button" disabled={!until} onClick={() => setParams({ until: "" })}>
                  Newest
                </button>
                <button
                  type="button"
                  disabled={!HasMore}
                  onClick={() => setParams({ until: toUnixTime(Records.at(-1)?.Time) })}
                >
                  Older
                </button>
              </footer>
            </>
          )}
        </Loaded>
      </Card>
      <Command text={`skep audit${flags.join("")}`} />
    </>
  );
}

function RecordTable({ records }: { records: AuditRecord[] }) {
  if (!records.length) {
    return (
      <Empty icon="audit" title="No records">
        Requests are recorded only while the cluster has an access policy. Filters match only full
        names.
      </Empty>
    );
  }
  return (
    <Table
      rows={records}
      getKey={(record) => record.ID + record.Time}
      columns={[
        { title: "Time", cell: (record) => <Timestamp timeMs={Date.parse(record.Time)} /> },
        { title: "Result", cell: (record) => <Badge state={record.Result} /> },
        { title: "User", cell: (record) => record.User },
        { title: "From", cell: (record) => record.From },
        { title: "Operation", cell: (record) => record.Operation },
        { title: "Object", cell: (record) => record.Object },
        { title: "Details", kind: "text", cell: describeDetails },
      ]}
    />
  );
}

function describeDetails(record: AuditRecord): string {
  const details = Object.entries(record.Details).map(
    ([key, value]) => `${key}=${typeof value === "string" ? value : JSON.stringify(value)}`,
  );
  return [record.Error, ...details].filter(Boolean).join(", ");
}

/** Convert a record's time with all nine decimals, which a Date would lose. */
function toUnixTime(time = ""): string {
  return `${Math.floor(Date.parse(time) / 1000)}${time.match(/\.\d+/)?.[0] ?? ""}`;
}
