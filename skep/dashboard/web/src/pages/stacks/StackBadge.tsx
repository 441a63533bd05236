import type { StackSummary } from "~/api/types";
import type { GetHealth } from "~/state/health";
import { Badge } from "~/ui/Badge";

/** The state of a stack's last deploy, unless the stack has stopped working since. */
export function StackBadge({ stack, getHealth }: { stack: StackSummary; getHealth: GetHealth }) {
  const { Name, Revision, RunningTasks, DesiredTasks } = stack;
  if (Revision && Revision.State !== "deployed") return <Badge state={Revision.State} />;
  const health = getHealth((finding) => finding.Stack === Name);
  if (DesiredTasks && !RunningTasks)
    return <Badge state={health === "failing" ? "down" : "stopped"} />;
  const deploy = Revision?.Watch?.State === "watching" ? "watching" : Revision?.State;
  return <Badge state={health ?? deploy ?? "no history"} />;
}
