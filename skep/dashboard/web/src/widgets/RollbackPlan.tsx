/** The plan of a rollback, which its dialog shows before the user can confirm it. */

import { useEffect, useState } from "preact/hooks";
import { post } from "~/api/http";
import type { ServiceRollbackPlan, StackRollbackPlan } from "~/api/types";
import { capitalize } from "~/core/format";
import type { Query } from "~/state/query";
import { Loading, Notice } from "~/ui/states";
import { ChangeList } from "./ChangeList";
import { Hazards } from "./Hazards";

type Plan = ServiceRollbackPlan & Partial<Pick<StackRollbackPlan, "Errors">>;

/** Request a plan once. An older cluster has none, which must not prevent a rollback. */
export function useRollbackPlan(target: string, body?: object) {
  const [plan, setPlan] = useState<Query<Plan>>({});
  useEffect(() => {
    post<Plan>(target, body).then(
      (data) => setPlan({ data }),
      (error) => setPlan({ error }),
    );
  }, [target]);
  return { plan, isBlocked: plan.data ? Boolean(plan.data.Errors?.length) : !plan.error };
}

export function RollbackPlan({ plan: { data, error } }: { plan: Query<Plan> }) {
  if (error) return <Notice tone="warning">Cannot plan the rollback: {error.message}</Notice>;
  if (!data) return <Loading />;
  const renderNotices = (tone: "bad" | "warning", texts: string[] = []) =>
    texts.map((text) => (
      <Notice key={text} tone={tone}>
        {capitalize(text)}
      </Notice>
    ));
  return (
    <>
      {renderNotices("bad", data.Errors)}
      <Hazards hazards={data.Hazards} />
      {renderNotices("warning", data.Warnings)}
      {data.Changes.length ? (
        <div class="plan">
          <ChangeList changes={data.Changes} />
        </div>
      ) : (
        <p>Nothing would change.</p>
      )}
    </>
  );
}
