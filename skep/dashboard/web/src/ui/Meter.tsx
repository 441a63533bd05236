import type { ComponentChildren } from "preact";
import { formatNumber } from "~/core/format";
import type { Tone } from "./Badge";

/** A bar that illustrates a number beside it. */
export function Bar({ fraction, tone }: { fraction: number; tone: Tone }) {
  const percent = 100 * Math.min(Math.max(fraction || 0, 0), 1);
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: `${percent}%` }} />
    </span>
  );
}

export function UsageBar({ used = 0, capacity }: { used?: number; capacity: number }) {
  return <Bar fraction={used / capacity} tone={used > 0.9 * capacity ? "warning" : "busy"} />;
}

export function HealthBar({ up, wanted }: { up: number; wanted: number }) {
  return <Bar fraction={up / wanted} tone={up < wanted ? "warning" : "good"} />;
}

export function TaskMeter({ of }: { of: { RunningTasks: number; DesiredTasks: number } }) {
  return (
    <span class="meter">
      <HealthBar up={of.RunningTasks} wanted={of.DesiredTasks} />
      {formatNumber(of.RunningTasks)}/{formatNumber(of.DesiredTasks)}
    </span>
  );
}

interface TileProps {
  label: string;
  value: string;
  unit: string;
  note?: ComponentChildren;
  isBad?: boolean;
  children?: ComponentChildren;
}

/** A large number, with a bar and a note. */
export function Tile({ label, value, unit, note, isBad, children }: TileProps) {
  return (
    <div class="card tile">
      <h2>{label}</h2>
      <p>
        <b class={isBad ? "is-bad" : undefined}>{value}</b> {unit}
      </p>
      {children}
      <small>{note}</small>
    </div>
  );
}
