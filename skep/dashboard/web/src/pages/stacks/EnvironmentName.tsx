import type { EnvironmentStatus } from "~/api/types";
import { RelativeTime } from "~/ui/Time";

/** The name of an environment, with its expiry if it is a preview. */
export function EnvironmentName({ of: { Name, ExpiresAt } }: { of: EnvironmentStatus }) {
  return (
    <>
      <bdi>{Name}</bdi>
      {ExpiresAt && (
        <span class="muted">
          , expires <RelativeTime time={ExpiresAt} />
        </span>
      )}
    </>
  );
}
