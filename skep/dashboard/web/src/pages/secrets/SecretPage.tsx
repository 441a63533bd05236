import type { HistoryEntry, RotationStatus, SecretSummary } from "~/api/types";
import { formatCount } from "~/core/format";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useQuery } from "~/state/query";
import { ActionButton } from "~/ui/actions";
import { Badge } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Expiry, RelativeTime } from "~/ui/Time";
import { Problems } from "~/widgets/Findings";
import { ObjectPage } from "~/widgets/ObjectPage";
import { TaskList } from "~/widgets/TaskList";
import { RollBackSecret, RotateDialog } from "./actions";

export function SecretPage({ name }: { name: string }) {
  useEvents({ type: ["secret", "service", "task"] });
  return (
    <ObjectPage kind="secrets" name={name}>
      {(secret) => <Secret secret={secret} />}
    </ObjectPage>
  );
}

function Secret({ secret }: { secret: SecretSummary }) {
  const mayUpdate = useMay()("update secret", secret.Stack);
  return (
    <>
      <PageHeader
        title={secret.Name}
        parents={[["Secrets", "/secrets"]]}
        badge={secret.Source && <Badge state={secret.Source} />}
        subtitle={`Version ${secret.Version} · used by ${formatCount(secret.Services, "service")}`}
      >
        {mayUpdate && (
          <ActionButton label="Rotate" class="primary">
            <RotateDialog secret={secret} />
          </ActionButton>
        )}
      </PageHeader>
      <Problems of={{ secret: [secret.Name] }} />
      <Rotation secret={secret} />
      <Versions secret={secret} mayUpdate={mayUpdate} />
      <TaskList title="Tasks and their versions" filters={{ secret: secret.Name }} />
    </>
  );
}

function Rotation({ secret }: { secret: SecretSummary }) {
  const { data } = useQuery<RotationStatus>(path`/secrets/${secret.ID}/rotation`, {
    everyMs: 2000,
    ignoresEvents: true,
  });
  if (!data?.Services.some(({ State }) => State !== "done")) return null;
  return (
    <Card title={`Rotation to version ${secret.Version}`}>
      <Table
        rows={data.Services}
        getKey={(row) => row.Service}
        columns={[
          { title: "Service", cell: (row) => <ObjectLink kind="service" name={row.Service} /> },
          { title: "State", cell: (row) => <Badge state={row.State} /> },
          { title: "Progress", kind: "text", cell: (row) => row.Message },
        ]}
      />
    </Card>
  );
}

function Versions({ secret, mayUpdate }: { secret: SecretSummary; mayUpdate: boolean }) {
  const query = useQuery<HistoryEntry[]>(path`/secrets/${secret.Name}/versions`);
  return (
    <Card title="Versions">
      <Loaded query={query}>
        {(versions) => (
          <Table
            rows={versions}
            getKey={(row) => row.Version}
            columns={[
              {
                title: "Version",
                cell: (row) => (
                  <>
                    v{row.Version} {row.IsCurrent && <Badge state="current" />}
                    {row.IsRevoked && <Badge state="revoked" />}
                  </>
                ),
              },
              { title: "Created", cell: (row) => <RelativeTime time={row.CreatedAt} /> },
              {
                title: "Cause",
                cell: (row) =>
                  row.RestoredVersion ? `rollback to v${row.RestoredVersion}` : row.Cause,
              },
              { title: "Author", cell: (row) => row.Author },
              versions.some((row) => row.ExpiresAt) && {
                title: "Expires",
                cell: (row) => row.ExpiresAt && <Expiry time={row.ExpiresAt} />,
              },
              { title: "Used by", kind: "text", cell: describeUse },
              mayUpdate && {
                title: "Actions",
                kind: "actions",
                cell: (row) =>
                  row.ID !== secret.ID &&
                  !row.IsRevoked && <RollBackSecret name={secret.Name} version={row.Version} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function describeUse({ UsedBy, KeptFor }: HistoryEntry): string {
  const kept = KeptFor.length ? `kept for rollbacks of ${KeptFor.join(", ")}` : "";
  return UsedBy.join(", ") || kept;
}
