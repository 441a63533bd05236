import type { ComponentChildren } from "preact";
import type { Service, ServiceSummary } from "~/api/types";
import { formatWords, shortenDigests } from "~/core/format";
import * as settings from "~/core/settings";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { ObjectLink } from "~/ui/Link";
import { Card, Facts, Labels } from "~/ui/layout";
import { Loaded } from "~/ui/states";

/** The page's header shows the stack and the image. */
const STACK_LABELS = "com.docker.stack.";

/** A service's spec. Variables show only their names, since a screen is easily shared. */
export function Settings({ service }: { service: ServiceSummary }) {
  // A task's event changes no setting, so only a new version of the service is requested at once.
  const query = useQuery<Service>(path`/services/${service.ID}`, {
    version: service.UpdatedAt,
    ignoresEvents: true,
  });
  const secretKind = useMay()("inspect secret", service.Stack) ? "secret" : "";
  return (
    <Card title="Settings">
      <Loaded query={query}>
        {(inspected) => {
          const labels = Object.entries(inspected.Spec.Labels ?? {});
          return (
            <>
              <Facts facts={listFacts(service, inspected, secretKind)} isAligned />
              <Labels
                labels={Object.fromEntries(labels.filter(([key]) => !key.startsWith(STACK_LABELS)))}
              />
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function listFacts(service: ServiceSummary, { Spec, Endpoint }: Service, secretKind: string) {
  const { ContainerSpec, Resources, Placement, RestartPolicy } = Spec.TaskTemplate;
  const {
    Command = [],
    Args = [],
    Env,
    Mounts,
    Secrets,
    Configs,
    Healthcheck,
  } = ContainerSpec ?? {};
  const command = settings.formatCommand([...Command, ...Args]);
  const [check, timing] = settings.describeHealthCheck(Healthcheck);
  const isJob = service.Mode.endsWith("job");
  return {
    Image: <code title={service.Image}>{shortenDigests(service.Image)}</code>,
    Command: command && <code>{command}</code>,
    Mode: formatWords(service.Mode),
    Ports: Endpoint.Ports?.map(
      (port) => `${port.PublishedPort ?? "any"} → ${port.TargetPort}/${port.Protocol}`,
    ).join(", "),
    Volumes: renderLines(Mounts?.map(settings.formatMount)),
    Variables: Env?.length && <code>{Env.map((entry) => entry.split("=")[0]).join(", ")}</code>,
    Secrets: renderLines(
      Secrets?.map(({ SecretName }) => <ObjectLink kind={secretKind} name={SecretName} />),
    ),
    Configs: renderLines(Configs?.map(({ ConfigName }) => ConfigName)),
    "Health check": !isJob && renderLines([check && <code>{check}</code>, timing]),
    "Update policy": !isJob && settings.describeUpdates(Spec.Labels ?? {}, service.UpdatePolicy),
    "Restart policy": settings.describeRestarts(RestartPolicy, isJob),
    Reserved: settings.formatResources(Resources?.Reservations),
    Limit: settings.formatResources(Resources?.Limits),
    Constraints: renderLines(Placement?.Constraints),
  };
}

function renderLines(lines: ComponentChildren[] = []) {
  return lines.length > 0 && lines.map((line, index) => <div key={index}>{line}</div>);
}
