import { formatClock, formatRelativeTime } from "~/core/format";
import { useStore } from "~/state/store";
import { nowMs } from "~/state/tab";

const EXPIRY_WARNING_MS = 14 * 86_400_000;
const monthAndDay = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export function RelativeTime({ time }: { time: string }) {
  return (
    <time dateTime={time} title={new Date(time).toString()}>
      {formatRelativeTime(Date.parse(time), useStore(nowMs))}
    </time>
  );
}

/** The local time of day, with the date unless it is today. */
export function Timestamp({ timeMs }: { timeMs: number }) {
  const date = new Date(timeMs);
  const isToday = date.toDateString() === new Date().toDateString();
  return (
    <time class="muted" title={date.toJSON()}>
      {isToday ? "" : `${monthAndDay.format(date)} `}
      {formatClock(timeMs)}
    </time>
  );
}

/** A time in the past or future, and how far away it is. */
export function FullTime({ time }: { time: string }) {
  return (
    <>
      <RelativeTime time={time} />{" "}
      <span class="muted">
        (<Timestamp timeMs={Date.parse(time)} /> local time)
      </span>
    </>
  );
}

export function Expiry({ time }: { time: string }) {
  const leftMs = Date.parse(time) - useStore(nowMs);
  if (leftMs > EXPIRY_WARNING_MS) return <RelativeTime time={time} />;
  return (
    <span class={`badge ${leftMs < 0 ? "bad" : "warning"}`}>
      <RelativeTime time={time} />
    </span>
  );
}
