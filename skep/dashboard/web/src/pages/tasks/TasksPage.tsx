import { useEvents } from "~/state/events";
import { PageHeader } from "~/ui/layout";
import { TaskList } from "~/widgets/TaskList";

export function TasksPage() {
  useEvents();
  return (
    <>
      <PageHeader title="Tasks" />
      <TaskList title="Tasks of all services" filters={{}} />
    </>
  );
}
