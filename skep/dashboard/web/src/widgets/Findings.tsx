import type { ComponentChildren } from "preact";
import type { Finding, Overview } from "~/api/types";
import { isAboutApplication, isKnownError } from "~/core/findings";
import { capitalize, formatLogText, formatMessage } from "~/core/format";
import { findFailedTask } from "~/core/rollout";
import { getLogPage, path, withQuery } from "~/core/url";
import { type May, useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge, getTone } from "~/ui/Badge";
import { Command } from "~/ui/Command";
import { Icon } from "~/ui/Icon";
import { Link, ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";

const MAX_PROBLEMS = 10;
const OUTPUT_POLL_MS = 120_000;

export const isAboutRollout = ({ Kind, Reason }: Finding) =>
  Kind === "service" && /^(rollout-|rolling-out)/.test(Reason);

interface ItemProps {
  finding: Finding;
  /** The problems that this one explains. */
  effects?: Finding[];
  /** Leave out the command and the earlier change, since the cause has them. */
  isBrief?: boolean;
  children?: ComponentChildren;
}

export function FindingItem({ finding, effects = [], isBrief, children }: ItemProps) {
  const { Level, Kind, Name, Reason, Message, After, IsUnknown, Output = [] } = finding;
  const tone = getTone(IsUnknown ? "unknown" : Level);
  const may = useMay();
  const links = listLinks(finding, may);
  const isReplaced = links.length > 0 && / logs /.test(finding.Command);
  return (
    <li>
      <Icon name={tone} />
      <div>
        <div class="row">
          <strong>
            {isAboutRollout(finding) ? (
              <Link to={path`/services/${Name}/rollout`}>{Name}</Link>
            ) : (
              <ObjectLink kind={Kind} name={Name || capitalize(Kind)} />
            )}
          </strong>
          {Name && <small>{Kind}</small>}
          <Badge state={Reason} tone={tone} />
        </div>
        {children}
        <p>{capitalize(formatMessage(Message))}</p>
        {After && !isBrief && <p>After {formatMessage(After)}</p>}
        <LastLines lines={Output} />
        {links.length > 0 && (
          <div class="links">
            {links.map(([label, to]) => (
              <Link key={to} to={to}>
                {label}
              </Link>
            ))}
          </div>
        )}
        {finding.Command && !isReplaced && !isBrief && <Command text={finding.Command} />}
        {effects.length > 0 && (
          <ul class="findings" aria-label="Effects">
            {effects.map((effect, index) => (
              <FindingItem
                key={index}
                finding={effect}
                isBrief={!isAboutApplication(effect) || !isKnownError(effect)}
              />
            ))}
          </ul>
        )}
      </div>
    </li>
  );
}

/** Return the label and the page of each log that may explain a finding. */
function listLinks(
  { Kind, Name, Message, TaskID, Command }: Finding,
  may: May,
): [string, string][] {
  const links: [string, string][] = [];
  const failed = findFailedTask(Message);
  const wantsLog = TaskID || /(service|stack) logs /.test(Command);
  if (!may("logs service")) return links;
  if (Kind === "service" && / gateway logs /.test(Command)) {
    const [status, slower] = [/--status ([\w,]+)/, /--slower-than (\w+)/].map(
      (flag) => flag.exec(Command)?.[1],
    );
    links.push([
      "Show the requests",
      withQuery(path`/services/${Name}/requests`, { status, slower }),
    ]);
  }
  if (Kind === "service" && wantsLog) links.push(["Show the log", getLogPage(Name, TaskID)]);
  else if (Kind === "stack" && wantsLog)
    links.push(["Show the log", withQuery(path`/stacks/${Name}/logs`, { task: TaskID })]);
  else if (TaskID) links.push(["Show the log", path`/tasks/${TaskID}/logs`]);
  else if (failed) links.push(["Show the log", getLogPage(failed.service, failed.id)]);
  return links;
}

/** The last lines that a task printed. */
export function LastLines({ lines }: { lines: string[] }) {
  if (!lines.length) return null;
  return <samp class="last-lines">{lines.map(formatLogText).join("\n")}</samp>;
}

/**
 * Add their tasks' last lines to problems. The nodes read logs for that, and the audit log records
 * it, so the lines are requested only when the problems name other tasks.
 */
export function useOutput(problems: Finding[] = []): Finding[] {
  const version = problems.map(({ TaskID = "" }) => TaskID).join("");
  const target = useMay()("logs service") && version && "/cluster/overview?output=true";
  const { data } = useQuery<Overview>(target, {
    version,
    everyMs: OUTPUT_POLL_MS,
    ignoresEvents: true,
  });
  return problems.map((finding) => {
    const { TaskID, Reason } = finding;
    const read = data?.Problems.find((other) => other.TaskID === TaskID && other.Reason === Reason);
    return { ...finding, Output: read?.Output ?? [] };
  });
}

interface ProblemsProps {
  /** The names of the objects, by kind. */
  of: Record<string, string[]>;
}

/** The problems of some objects, as `skep status` reports them; nothing if they have none. */
export function Problems({ of }: ProblemsProps) {
  const { data } = useQuery<Overview>(useMay()("inspect cluster") && "/cluster/overview");
  const findings = useOutput(data?.Problems.filter(({ Kind, Name }) => of[Kind]?.includes(Name)));
  if (!findings.length) return null;
  return (
    <Card title="What is wrong">
      <ul class="findings">
        {findings.slice(0, MAX_PROBLEMS).map((finding, index) => (
          <FindingItem key={index} finding={finding} />
        ))}
      </ul>
      {findings.length > MAX_PROBLEMS && (
        <footer>
          The {MAX_PROBLEMS} most urgent of {findings.length}
          <Link to="/?findings=all">Show all</Link>
        </footer>
      )}
    </Card>
  );
}
