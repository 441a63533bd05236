import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { followLog } from "~/api/logs";
import type { StreamState } from "~/api/stream";
import type { StackLogLine } from "~/api/types";
import { formatCount, formatLogText } from "~/core/format";
import { sh } from "~/core/shell";
import { withQuery } from "~/core/url";
import { useIsEmpty } from "~/state/empty";
import { setParams, useParams } from "~/state/router";
import { useTail } from "~/state/tail";
import { Command } from "~/ui/Command";
import { SearchBox, Select } from "~/ui/filters";
import { Card } from "~/ui/layout";
import { Empty, Failure, Loading } from "~/ui/states";
import { Timestamp } from "~/ui/Time";

const MAX_LINES = 1000;
const MAX_SEARCH_LENGTH = 256;
const TASK_COLORS = 5;
const RANGES: [string, string][] = [
  ["", "Recent lines"],
  ["900", "Last 15 minutes"],
  ["3600", "Last hour"],
  ["86400", "Last day"],
  ["604800", "Last week"],
];

interface Props {
  /** The route of a stack's or service's log lines. */
  source: string;
  /** Without it, the address may choose a task. */
  task?: string;
  /** The names for the filter by service. */
  services?: string[];
  taskCount: number;
  command: string;
}

/** The merged logs of tasks, also of ended ones. The nodes search them. */
export function Logs(props: Props) {
  const params = useParams();
  const { search = "", range, task = props.task } = params;
  const service = props.services && params.service;
  const names = [...new Set([...(props.services ?? []), ...(service ? [service] : [])])];
  const services = names.map((name): [string, string] => [name, name]);
  const command = task
    ? sh`skep service logs -f ${task}`
    : props.command + (service ? sh` ${service}` : "");
  const tools = (
    <>
      {params.task && (
        <button type="button" onClick={() => setParams({ task: "" })}>
          Show all tasks
        </button>
      )}
      {props.services && (
        <Select label="Service" param="service" options={[["", "All services"], ...services]} />
      )}
      <Select label="Time range" param="range" options={RANGES} />
      <SearchBox label="Search logs" maxLength={MAX_SEARCH_LENGTH} />
    </>
  );
  return (
    <>
      <Card title={params.task ? `Log of task ${params.task.slice(0, 12)}` : "Logs"} tools={tools}>
        <LogLines
          key={`${range} ${task} ${service} ${search}`}
          source={props.source}
          filters={{ task, service, search }}
          taskCount={task ? 1 : props.taskCount}
          rangeS={Number(range)}
        />
      </Card>
      <Command text={command} />
    </>
  );
}

interface LinesProps {
  source: string;
  filters: { task?: string; service?: string; search: string };
  taskCount: number;
  rangeS: number;
}

function LogLines({ source, filters, taskCount, rangeS }: LinesProps) {
  const { search } = filters;
  const [state, setState] = useState<StreamState>("connecting");
  const [isPaused, setPaused] = useState(false);
  const [tail] = useState(Math.ceil(MAX_LINES / 2 / (taskCount || 1)));
  const { items, isTruncated, append } = useTail<StackLogLine>(MAX_LINES, isPaused);
  const [colors] = useState(new Map<string, number>());
  const box = useRef<HTMLElement>(null);

  const [since] = useState(Math.floor(Date.now() / 1000 - rangeS));
  const start = rangeS ? { since, tail: MAX_LINES + 1 } : { tail };
  // A manager of release 0.3.0 knows only `search`, which applies after `tail`.
  const params = { ...filters, ...start, grep: search, kept: true, warnings: true };
  const isEmpty = useIsEmpty(withQuery(source, params), state === "open" && !items.length);

  useEffect(() => followLog(source, params, append, setState), [source]);
  useLayoutEffect(() => {
    if (!isPaused) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [items, isPaused]);

  function pauseIfScrolledUp() {
    const { scrollHeight, scrollTop, clientHeight } = box.current as HTMLElement;
    if (scrollHeight - scrollTop - clientHeight > 40) setPaused(true);
  }

  if (state instanceof Error && !(items.length && state.isTemporary))
    return <Failure error={state} />;
  if (!items.length && !isEmpty) return <Loading />;
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <section ref={box} class="log" aria-label="Lines" tabIndex={0} onScroll={pauseIfScrolledUp}>
        {items.map((line) => (
          <LogLine key={line.number} line={line} colors={colors} search={search} />
        ))}
        {!items.length && (
          <Empty icon="search" title={search ? `No line contains “${search}”` : "No output yet"}>
            New lines appear here.
          </Empty>
        )}
      </section>
      <footer>
        <span>
          {state instanceof Error && <strong>Reconnecting: {state.message}. </strong>}
          {isTruncated && "The newest "}
          {formatCount(items.length, "line")}
          {!rangeS && !isTruncated && `, at most ${tail} of each task`}
        </span>
        <button type="button" onClick={() => setPaused(!isPaused)}>
          {isPaused ? "Follow" : "Pause"}
        </button>
      </footer>
    </>
  );
}

interface LineProps {
  line: StackLogLine;
  search: string;
  /** By task id. Tasks get the colours in turn. */
  colors: Map<string, number>;
}

/** A line never changes, so it is rendered once. */
function LogLine({ line, search, colors }: LineProps) {
  return useMemo(() => {
    if (line.Error || line.Warning) return <p class="log-error">{line.Error || line.Warning}</p>;
    if (!colors.has(line.TaskID)) colors.set(line.TaskID, colors.size % TASK_COLORS);
    return (
      <p class={line.Stream}>
        <Timestamp timeMs={Date.parse(line.Time)} />{" "}
        <span
          class={`log-task color-${colors.get(line.TaskID)}`}
          title={`${line.Task}.${line.TaskID} on ${line.Node}, ${line.Stream}`}
        >
          {line.Task}.{line.Task === line.Service ? line.Node : line.TaskID.slice(0, 4)}
        </span>{" "}
        <samp>{highlight(formatLogText(line.Text), search)}</samp>
      </p>
    );
  }, []);
}

function highlight(text: string, search: string) {
  if (!search) return text;
  const pattern = new RegExp(`(${search.replace(/\W/g, "\\$&")})`, "i");
  return text
    .split(pattern)
    .map((part, index) => (index % 2 ? <mark key={index}>{part}</mark> : part));
}
