import type { ComponentChildren } from "preact";
import { useParams } from "~/state/router";
import { Segments } from "~/ui/filters";

const PERIODS: [string, string][] = [
  ["", "Last hour"],
  ["day", "Last day"],
];

interface Props {
  title: string;
  hasPeriods?: boolean;
  children: ComponentChildren;
}

/** A row of graphs. All rows of a page share the period. */
export function Graphs({ title, hasPeriods = true, children }: Props) {
  const { period = "" } = useParams();
  return (
    <section class="graphs" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {hasPeriods && (
          <Segments label="Period" param="period" options={PERIODS} current={period} />
        )}
      </header>
      <div class="grid three">{children}</div>
    </section>
  );
}
