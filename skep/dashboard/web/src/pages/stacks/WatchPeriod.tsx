import type { StackHistoryEntry } from "~/api/types";
import { capitalize } from "~/core/format";
import { useStore } from "~/state/store";
import { nowMs } from "~/state/tab";
import { Badge } from "~/ui/Badge";
import { Card } from "~/ui/layout";
import { Bar } from "~/ui/Meter";
import { Notice } from "~/ui/states";
import { RelativeTime } from "~/ui/Time";

/** The period in which a release that fails is rolled back; nothing once it has passed. */
export function WatchPeriod({
  revision: { Number: number, Watch },
}: {
  revision: StackHistoryEntry;
}) {
  const now = useStore(nowMs);
  if (Watch?.State === "failed")
    return (
      <Notice tone="bad">
        Revision {number} of the stack failed in its watch period. {capitalize(Watch.Reason)}
      </Notice>
    );
  if (Watch?.State !== "watching") return null;
  const startMs = Date.parse(Watch.StartedAt);
  return (
    <Card title="Watch period" tools={<Badge state={Watch.State} />}>
      <div class="card-body column">
        <Bar fraction={(now - startMs) / (Date.parse(Watch.EndsAt) - startMs)} tone="busy" />
        <p class="muted">
          If revision {number} of the stack fails in this period, it is rolled back. The period ends{" "}
          <RelativeTime time={Watch.EndsAt} />.
        </p>
      </div>
    </Card>
  );
}
