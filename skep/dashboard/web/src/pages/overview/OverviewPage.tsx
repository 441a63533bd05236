import type { ComponentChildren } from "preact";
import type { ClusterSummary, Finding, Overview, RolloutStatus, StatusCheck } from "~/api/types";
import { groupByCause } from "~/core/findings";
import { formatCount, formatNumber } from "~/core/format";
import { Steps } from "~/pages/rollout/Steps";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useQuery } from "~/state/query";
import { setParams, useParams } from "~/state/router";
import { Badge } from "~/ui/Badge";
import { Card, PageHeader } from "~/ui/layout";
import { Empty, Loaded } from "~/ui/states";
import { FindingItem, isAboutRollout, useOutput } from "~/widgets/Findings";
import { BusiestServices } from "./BusiestServices";
import { Certificates, Managers, Totals } from "./cluster";
import { RecentFailures } from "./RecentFailures";

const SHORT_LIST = 5;

export function OverviewPage() {
  useEvents();
  const overview = useQuery<Overview>("/cluster/overview");
  const problems = useOutput(overview.data?.Problems);
  const summary = useQuery<ClusterSummary>("/cluster/summary");
  const { error = 0, warning = 0, waiting = 0, progress = 0 } = overview.data?.Counts ?? {};
  const isUnknown = Boolean(overview.error) || problems.some((problem) => problem.IsUnknown);
  const uncounted = overview.data?.Advice?.filter((advice) => advice.IsProblem) ?? [];
  const badges = overview.data && (
    <>
      {error > 0 && <Badge state={formatCount(error, "error")} tone="bad" />}
      {warning > 0 && <Badge state={formatCount(warning, "warning")} tone="warning" />}
      {isUnknown && <Badge state="unknown" />}
      {error + warning + uncounted.length === 0 && !isUnknown && (
        <Badge state="healthy" tone="good" />
      )}
    </>
  );
  return (
    <>
      <PageHeader title="Overview" badge={badges} />
      <div class="grid two">
        <Card title="What is wrong">
          <Loaded query={overview}>
            {({ Checks = [] }) => (
              <>
                <FindingList
                  groups={groupByCause(problems)}
                  omitted={error + warning - problems.length}
                >
                  {isUnknown ? (
                    <Empty icon="warning" title="The cluster's state is unknown" />
                  ) : uncounted.length > 0 ? (
                    <Empty icon="warning" title="There are problems">
                      This compatibility level gives them as advice: see <code>skep status</code>.
                    </Empty>
                  ) : (
                    <Empty icon="good" title="Nothing is wrong">
                      Failing tasks, lost nodes and expiring secrets appear here.
                    </Empty>
                  )}
                </FindingList>
                {Checks.length > 0 && !overview.error && <footer>{summarizeChecks(Checks)}</footer>}
              </>
            )}
          </Loaded>
        </Card>
        <Card title="What is changing">
          <Loaded query={overview}>
            {({ Changes }) => (
              <FindingList
                groups={Changes.map((change) => [change, []])}
                omitted={waiting + progress - Changes.length}
              >
                <Empty icon="events" title="Nothing is changing">
                  Deploys, rollouts and drains appear here.
                </Empty>
              </FindingList>
            )}
          </Loaded>
        </Card>
      </div>
      <div class="grid shared">
        <BusiestServices />
        <RecentFailures />
      </div>
      <Loaded query={summary}>{(totals) => <Totals totals={totals} />}</Loaded>
      <div class="grid two">
        <Managers />
        <Certificates summary={summary} />
      </div>
    </>
  );
}

function summarizeChecks(checks: StatusCheck[]): string {
  const verdicts = ["passed", "failed", "unknown"].flatMap((state) => {
    const count = checks.filter(({ State }) => State === state).length;
    return count ? [`${count} ${state}`] : [];
  });
  const ageS = Math.max(...checks.map(({ AgeSeconds }) => AgeSeconds ?? Infinity));
  const age =
    ageS < Infinity
      ? `The oldest evidence is ${Math.round(ageS)} s old.`
      : "Some evidence is missing.";
  return `Checks: ${verdicts.join(", ")}. ${age}`;
}

const isActiveRollout = (finding: Finding) =>
  isAboutRollout(finding) && finding.Reason !== "rollout-aborted";

interface ListProps {
  /** Each finding with its effects. */
  groups: [Finding, Finding[]][];
  /** The number of findings that the manager has left out. */
  omitted: number;
  /** The empty state. */
  children: ComponentChildren;
}

function FindingList({ groups, omitted, children }: ListProps) {
  const findings = groups.map(([finding]) => finding);
  const total = groups.length + omitted;
  const shown = useParams().findings ? findings : findings.slice(0, SHORT_LIST);
  const hasRollouts = useMay()("list rollout") && shown.some(isActiveRollout);
  const { data: rollouts } = useQuery<RolloutStatus[]>(hasRollouts && "/cluster/rollouts", {
    version: shown
      .filter(isActiveRollout)
      .map((finding) => finding.Message)
      .join(),
    ignoresEvents: true,
  });
  function renderSteps(finding: Finding) {
    const rollout = rollouts?.find(({ Service }) => Service === finding.Name);
    return rollout && isActiveRollout(finding) && <Steps rollout={rollout} />;
  }
  if (!findings.length) return <>{children}</>;
  return (
    <>
      <ul class="findings">
        {shown.map((finding, index) => (
          <FindingItem key={index} finding={finding} effects={groups[index]?.[1]}>
            {renderSteps(finding)}
          </FindingItem>
        ))}
      </ul>
      {shown.length < total && (
        <footer>
          The {shown.length} most urgent of {formatNumber(total)}
          {shown !== findings && (
            <button type="button" onClick={() => setParams({ findings: "all" })}>
              Show more
            </button>
          )}
        </footer>
      )}
    </>
  );
}
