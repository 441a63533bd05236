/** Report a lost connection or leader. */

import { capitalize } from "~/core/format";
import { useClusterStatus } from "~/state/context";
import { eventStream } from "~/state/events";
import type { Session } from "~/state/session";
import { useStore } from "~/state/store";
import { Badge } from "~/ui/Badge";
import { Notice } from "~/ui/states";

export function LiveBadge() {
  const { data, error } = useClusterStatus();
  const stream = useStore(eventStream);
  if (error?.isTemporary) return <Badge state="offline" tone="bad" />;
  if (data && !data.HasQuorum) return <Badge state="no leader" tone="bad" />;
  if (stream === "open") return <Badge state="live" tone="good" />;
  if (stream === "connecting") return null;
  return <Badge state={stream.isTemporary ? "retrying" : "polling"} tone="warning" />;
}

export function OutageBanner({ session }: { session: Session }) {
  const { data, error } = useClusterStatus();
  if (error?.isTemporary) {
    const hasCommandEnded = session.Mode === "loopback" && error.status === 0;
    return (
      <div class="outage">
        <Notice tone="bad">
          <strong>The connection is lost.</strong> {capitalize(error.message)}.{" "}
          {hasCommandEnded
            ? "If skep dashboard has ended, run it again."
            : "This page shows the last known state, and will update automatically."}
        </Notice>
      </div>
    );
  }
  if (!data || data.HasQuorum) return null;
  return (
    <div class="outage">
      <Notice tone="bad">
        <strong>The cluster has no leader.</strong> Tasks keep running, but nothing can be changed.
        This page shows the last known state, and will update automatically.
      </Notice>
    </div>
  );
}
