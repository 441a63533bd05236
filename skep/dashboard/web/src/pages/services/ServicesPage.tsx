import { useEvents } from "~/state/events";
import { PageHeader } from "~/ui/layout";
import { ServiceList } from "~/widgets/ServiceList";

export function ServicesPage() {
  useEvents();
  return (
    <>
      <PageHeader title="Services" />
      <ServiceList title="All services" />
    </>
  );
}
