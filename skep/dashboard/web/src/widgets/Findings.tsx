import type { ComponentChildren } from "preact";
import type { Finding, Overview } from "~/api/types";
import { capitalize } from "~/core/format";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge, getTone } from "~/ui/Badge";
import { Command } from "~/ui/Command";
import { Icon } from "~/ui/Icon";
import { Link, ObjectLink } from "~/ui/Link";
import { Notice } from "~/ui/states";

export const isAboutRollout = ({ Kind, Reason }: Finding) =>
  Kind === "service" && /^(rollout-|rolling-out)/.test(Reason);

export function FindingItem({
  finding,
  children,
}: {
  finding: Finding;
  children?: ComponentChildren;
}) {
  const { Level, Kind, Name, Reason, Message } = finding;
  return (
    <li>
      <Icon name={getTone(Level)} />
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
          <Badge state={Reason} tone={getTone(Level)} />
        </div>
        {children}
        <p>{capitalize(Message)}</p>
        {finding.Command && <Command text={finding.Command} />}
      </div>
    </li>
  );
}

/** The problems of one object, as `skep status` reports them. */
export function Problems({ kind, name }: { kind: string; name: string }) {
  const { data } = useQuery<Overview>(useMay()("inspect cluster") && "/cluster/overview");
  const findings = data?.Problems.filter(({ Kind, Name }) => Kind === kind && Name === name);
  return (
    <>
      {findings?.map(({ Level, Message }) => (
        <Notice key={Message} tone={getTone(Level)}>
          {capitalize(Message)}
        </Notice>
      ))}
    </>
  );
}
