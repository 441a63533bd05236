import { useState } from "preact/hooks";
import type { ClusterEvent } from "~/api/types";
import { capitalize, formatImage, shortenDigests } from "~/core/format";
import { sh } from "~/core/shell";
import { getLogPage } from "~/core/url";
import { useMay } from "~/state/context";
import { eventStream, OBJECT_TYPES, useEvents } from "~/state/events";
import { useParams } from "~/state/router";
import { useStore } from "~/state/store";
import { PAGE_SIZE, usePageNumber } from "~/state/summary";
import { useTail } from "~/state/tail";
import { Badge } from "~/ui/Badge";
import { Command } from "~/ui/Command";
import { SearchBox, Select } from "~/ui/filters";
import { Link, ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { Empty, Failure, Loading } from "~/ui/states";
import { Pager, Table } from "~/ui/Table";
import { Timestamp } from "~/ui/Time";

const MAX_EVENTS = 2000;
const DEFAULT_TYPES = [...OBJECT_TYPES, "access", "user", "trust", "signing-key"];
const TYPES: [string, string][] = [
  ["", "Main events"],
  ...[...DEFAULT_TYPES, "container"].map((type): [string, string] => [type, capitalize(type)]),
];
/** A container's other attributes are its labels. */
const CONTAINER_ATTRIBUTES = ["image", "exitCode", "signal", "error", "oldName"];
/** The states through which a task passes when it starts. */
const START_STEPS = ["new", "pending", "assigned", "accepted", "preparing", "ready", "starting"];

const isStartStep = ({ Type, Action, Attributes }: ClusterEvent) =>
  Type === "task" && START_STEPS.includes(Action) && !Attributes.error;

export function EventsPage() {
  const { type, stack, service, node } = useParams();
  const [isPaused, setPaused] = useState(false);
  const filters = Object.entries({ type, stack, service, node }).filter(([, value]) => value);
  const flags = filters.map(([name, value = ""]) => sh` --filter ${name}=${value}`).join("");
  const tools = (
    <>
      <Select label="Type" param="type" options={TYPES} />
      <SearchBox label="Stack name" param="stack" />
      <SearchBox label="Service name" param="service" />
      <SearchBox label="Node name" param="node" />
    </>
  );
  return (
    <>
      <PageHeader title="Events">
        <button type="button" onClick={() => setPaused(!isPaused)}>
          {isPaused ? "Follow" : "Pause"}
        </button>
      </PageHeader>
      <Card title="Recent events" tools={tools}>
        <EventList
          key={flags}
          filters={Object.fromEntries(filters.map(([name, value]) => [name, [value]]))}
          isPaused={isPaused}
        />
      </Card>
      <Command text={`skep events${flags}`} />
    </>
  );
}

function EventList({ filters, isPaused }: { filters: object; isPaused: boolean }) {
  const start = (usePageNumber() - 1) * PAGE_SIZE;
  const { items, append } = useTail<ClusterEvent>(MAX_EVENTS, isPaused);
  const stream = useStore(eventStream);
  const may = useMay();
  const showsSteps = "type" in filters;
  useEvents({ type: DEFAULT_TYPES, ...filters }, (events) =>
    append(showsSteps ? events : events.filter((event) => !isStartStep(event))),
  );
  if (!items.length) {
    if (stream instanceof Error) return <Failure error={stream} />;
    if (stream === "connecting") return <Loading />;
    return (
      <Empty icon="events" title="No events yet">
        New events appear here. Filters match only full names.
      </Empty>
    );
  }
  return (
    <>
      <Table
        rows={items.toReversed().slice(start, start + PAGE_SIZE)}
        getKey={(event) => event.number}
        columns={[
          { title: "Time", cell: (event) => <Timestamp timeMs={event.TimeNano / 1e6} /> },
          { title: "Action", cell: (event) => <Badge state={event.Action} /> },
          { title: "Object", cell: (event) => <Subject event={event} /> },
          { title: "Node", cell: (event) => event.Node },
          { title: "Details", kind: "text", cell: describeAttributes },
          may("logs service") && {
            title: "Actions",
            kind: "actions",
            cell: ({ Type, Action, Service, Stack, ID }) =>
              Type === "task" &&
              Action === "failed" &&
              may("logs service", Stack) && <Link to={getLogPage(Service, ID)}>Log</Link>,
          },
        ]}
      />
      <Pager total={items.length} />
    </>
  );
}

function Subject({ event: { Type, ID, Attributes, Node, NodeID } }: { event: ClusterEvent }) {
  // The name of a job's or a global service's task has its node's id.
  const name = Attributes.name?.replace(`.${ID}`, "").replace(`.${NodeID || ID}`, `.${Node}`) || ID;
  const id = Type === "task" || Type === "node" ? ID : undefined;
  return (
    <>
      <small>{Type}</small>{" "}
      <strong>
        <ObjectLink kind={Type} name={name} id={id} />
      </strong>
    </>
  );
}

function describeAttributes({
  Type,
  Attributes: { name, container, desired, ...others },
}: ClusterEvent) {
  if (Type === "gap") return others.message;
  return Object.entries(others)
    .filter(([key]) => Type !== "container" || CONTAINER_ATTRIBUTES.includes(key))
    .map(([key, value]) => `${key}=${key === "image" ? formatImage(value) : shortenDigests(value)}`)
    .join(", ");
}
