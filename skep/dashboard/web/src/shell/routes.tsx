/** The sections of the dashboard, at /SECTION[/OBJECT[/TAB]]. */

import type { FunctionComponent } from "preact";
import { AuditPage } from "~/pages/activity/AuditPage";
import { EventsPage } from "~/pages/activity/EventsPage";
import { NodePage } from "~/pages/nodes/NodePage";
import { NodesPage } from "~/pages/nodes/NodesPage";
import { OverviewPage } from "~/pages/overview/OverviewPage";
import { SecretPage } from "~/pages/secrets/SecretPage";
import { SecretsPage } from "~/pages/secrets/SecretsPage";
import { ServicePage } from "~/pages/services/ServicePage";
import { ServicesPage } from "~/pages/services/ServicesPage";
import { StackPage } from "~/pages/stacks/StackPage";
import { StacksPage } from "~/pages/stacks/StacksPage";
import { TaskPage } from "~/pages/tasks/TaskPage";
import { TasksPage } from "~/pages/tasks/TasksPage";
import { VolumesPage } from "~/pages/volumes/VolumesPage";
import { useMay } from "~/state/context";
import type { IconName } from "~/ui/Icon";
import { Link } from "~/ui/Link";
import { PageHeader } from "~/ui/layout";
import { Empty } from "~/ui/states";

interface Section {
  name: IconName;
  /** The menu offers the section to users with this right. */
  right: string;
  List: FunctionComponent;
  Detail?: FunctionComponent<{ name: string; tab: string }>;
}

export const SECTIONS: Section[] = [
  { name: "overview", right: "inspect cluster", List: OverviewPage },
  { name: "stacks", right: "list stack", List: StacksPage, Detail: StackPage },
  { name: "services", right: "list service", List: ServicesPage, Detail: ServicePage },
  { name: "tasks", right: "list task", List: TasksPage, Detail: TaskPage },
  { name: "nodes", right: "list node", List: NodesPage, Detail: NodePage },
  { name: "volumes", right: "list volume", List: VolumesPage },
  { name: "secrets", right: "list secret", List: SecretsPage, Detail: SecretPage },
  { name: "events", right: "watch cluster", List: EventsPage },
  { name: "audit", right: "list audit", List: AuditPage },
];

export function Page({ segments: [first, name, tab = ""] }: { segments: string[] }) {
  const may = useMay();
  const home = SECTIONS.find(({ right }) => may(right)) ?? SECTIONS[0];
  const section = first ? SECTIONS.find((section) => section.name === first) : home;
  if (section && !name) return <section.List />;
  if (section?.Detail && name) return <section.Detail name={name} tab={tab} />;
  return (
    <>
      <PageHeader title="Not found" />
      <Empty icon="search" title="Page not found">
        <Link to="/">Go to the overview</Link>
      </Empty>
    </>
  );
}
