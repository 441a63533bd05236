import { useEffect, useState } from "preact/hooks";
import { followLines, type StreamState } from "~/api/stream";
import type { GatewayLogEntry } from "~/api/types";
import { capitalize, formatCount, formatLogText, formatMs } from "~/core/format";
import { sh } from "~/core/shell";
import { getLogPage, type Params, withQuery } from "~/core/url";
import { useIsEmpty } from "~/state/empty";
import { setParams, useParams } from "~/state/router";
import { useTail } from "~/state/tail";
import { Badge, type Tone } from "~/ui/Badge";
import { Command } from "~/ui/Command";
import { Segments } from "~/ui/filters";
import { Link } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Empty, Failure, Loading, Notice } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Timestamp } from "~/ui/Time";

const SOURCE = "/cluster/gateway/logs";
const MAX_REQUESTS = 100;
const MAX_GAPS = 3;
const KINDS: [string, string][] = [
  ["", "All"],
  ["5xx,0", "Failed"],
  ["4xx", "4xx"],
  ["refused", "Refused"],
];

/** The newest requests to a service or a stack, from the access logs of all nodes. */
export function Requests({ kind, name }: { kind: "service" | "stack"; name: string }) {
  const { status = "", slower } = useParams();
  const isRefused = status === "refused";
  const filters = {
    [kind]: name,
    "slower-than": slower,
    ...(isRefused ? { refused: true } : { status }),
  };
  const flag = isRefused ? " --refused" : status && sh` --status ${status}`;
  const flags = flag + (slower ? sh` --slower-than ${slower}` : "");
  const tools = (
    <>
      {slower && (
        <button type="button" onClick={() => setParams({ slower: "" })}>
          Show fast requests too
        </button>
      )}
      <Segments label="Status" param="status" options={KINDS} current={status} />
    </>
  );
  return (
    <>
      <Card title={slower ? `Requests slower than ${slower}` : "Requests"} tools={tools}>
        <RequestList key={flags} filters={filters} />
      </Card>
      <Command text={sh`skep gateway logs -f --${kind} ${name}` + flags} />
    </>
  );
}

function RequestList({ filters }: { filters: Params }) {
  const [state, setState] = useState<StreamState>("connecting");
  const [isPaused, setPaused] = useState(false);
  const { items, append } = useTail<GatewayLogEntry>(MAX_REQUESTS, isPaused);
  const params = { ...filters, tail: MAX_REQUESTS };
  const isEmpty = useIsEmpty(withQuery(SOURCE, params), state === "open" && !items.length);
  const [gaps, setGaps] = useState<Record<string, string>>({});
  useEffect(() => {
    function add(entries: GatewayLogEntry[]) {
      append(entries.filter((entry) => !entry.Error));
      for (const { Node, Error: text } of entries)
        if (text) setGaps((all) => ({ ...all, [Node]: text }));
    }
    return followRequests(params, add, setState);
  }, []);
  const notices = Object.values(gaps)
    .slice(0, MAX_GAPS)
    .map((text) => (
      <div key={text} class="card-body">
        <Notice tone="warning">{capitalize(text)}</Notice>
      </div>
    ));

  if (state instanceof Error && !(items.length && state.isTemporary))
    return <Failure error={state} />;
  if (!items.length && notices.length) return <>{notices}</>;
  if (!items.length && !isEmpty) return <Loading />;
  if (!items.length)
    return (
      <Empty icon="search" title="No requests">
        New requests appear here.
      </Empty>
    );
  return (
    <>
      {notices}
      <div class="card-body row spread">
        <span class="muted">
          {state instanceof Error && <strong>Reconnecting: {state.message}. </strong>}
          The newest {formatCount(items.length, "request")}
        </span>
        <button type="button" onClick={() => setPaused(!isPaused)}>
          {isPaused ? "Follow" : "Pause"}
        </button>
      </div>
      <Table
        rows={items.toReversed()}
        getKey={(entry) => entry.number}
        columns={[
          { title: "Time", cell: (entry) => <Timestamp timeMs={Date.parse(entry.Time)} /> },
          {
            title: "Status",
            cell: ({ Status }) => (
              <Badge state={`${Status || "none"}`} tone={getStatusTone(Status)} />
            ),
          },
          { title: "Request", kind: "text", cell: (entry) => <RequestLine entry={entry} /> },
          { title: "Duration", kind: "number", cell: (entry) => formatMs(entry.DurationMs) },
          { title: "Client", cell: (entry) => <code>{entry.Client}</code> },
          {
            title: "Task",
            cell: ({ Service, Task, TaskID }) =>
              TaskID && <Link to={getLogPage(Service, TaskID)}>{Task || TaskID.slice(0, 12)}</Link>,
          },
        ]}
      />
    </>
  );
}

/** Follow the access log. After a lost connection it skips the entries that it has shown. */
function followRequests(
  params: Params,
  onLines: (entries: GatewayLogEntry[]) => void,
  onState: (state: StreamState) => void,
) {
  const newestByNode = new Map<string, number>();
  let seenByNode = new Map<string, number>();
  function isNew({ Node, Time, Error: gap }: GatewayLogEntry): boolean {
    if (gap) return true;
    const timeMs = Date.parse(Time);
    newestByNode.set(Node, Math.max(timeMs, newestByNode.get(Node) ?? 0));
    return timeMs > (seenByNode.get(Node) ?? 0);
  }
  return followLines<GatewayLogEntry>({
    getTarget() {
      seenByNode = new Map(newestByNode);
      return withQuery(SOURCE, { ...params, follow: true });
    },
    onLines: (entries) => onLines(entries.filter(isNew)),
    onState,
  });
}

function RequestLine({
  entry: { Method, Host, Path, Reason, Omitted },
}: {
  entry: GatewayLogEntry;
}) {
  return (
    <>
      <code class="request">{formatLogText(`${Method} ${Host}${Path}`)}</code>
      {Reason && <p>{capitalize(Reason)}</p>}
      {Omitted > 0 && <p>And {formatCount(Omitted, "more request")} like it</p>}
    </>
  );
}

function getStatusTone(status: number): Tone {
  if (status === 0 || status >= 500) return "bad";
  return status >= 400 ? "warning" : "good";
}
