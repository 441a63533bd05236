import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { type Format, formatClock } from "~/core/format";
import { useStore } from "~/state/store";
import { theme } from "~/state/theme";

const HEIGHT = 150;
const MIN_SPAN_S = 30;
const TICK_STEPS_S = [10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 86400, 604800];
const ROUND_NUMBERS = Array.from({ length: 16 }, (_, i) => 10 ** (i - 2)).flatMap((power) =>
  [1, 2, 5].map((factor) => factor * power),
);
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

export interface Line {
  label: string;
  values: (number | null)[];
  /** A colour of styles/theme.css. */
  color: "blue" | "amber" | "red" | "muted";
  isDashed?: boolean;
  isStepped?: boolean;
}

interface Props {
  title: string;
  /** In seconds since the epoch. */
  times: number[];
  lines: Line[];
  format: Format;
  /** The least height of the scale, so that noise near zero looks small. */
  minTop: number;
  isBytes?: boolean;
}

/** A graph over time. Its legend has the values under the pointer, or else the newest. */
export function Chart(props: Props) {
  const { title, times, lines, format } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number | null>(null);
  const scheme = useStore(theme);

  useEffect(() => {
    const element = box.current as HTMLDivElement;
    const chart = new uPlot(buildOptions(props, element, setPointed), undefined, element);
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [scheme]);
  useEffect(
    () => plot.current?.setData([times, ...lines.map((line) => line.values)]),
    [times, scheme],
  );

  const newest = times.findLastIndex((_, i) => lines.some((line) => line.values[i] != null));
  const pointedTime = times[pointed ?? -1];
  return (
    <section class="card chart" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {pointedTime && <small>{formatClock(1000 * pointedTime)}</small>}
      </header>
      <div
        ref={box}
        class={newest < 0 ? "plot no-data" : "plot"}
        role="img"
        aria-label={`Graph: ${title}`}
      />
      <ul class="legend">
        {lines.map(({ label, values, color, isDashed }) => (
          <li key={label}>
            <i style={{ borderTop: `2px ${isDashed ? "dotted" : "solid"} var(--${color})` }} />
            {label} <b>{format(values[pointed ?? newest])}</b>
          </li>
        ))}
      </ul>
    </section>
  );
}

function buildOptions(
  { lines, format, minTop, isBytes }: Props,
  element: HTMLElement,
  onPoint: (index: number | null) => void,
): uPlot.Options {
  const axis: uPlot.Axis = {
    stroke: resolveColor(element, "muted"),
    font: `11px ${getComputedStyle(element).fontFamily}`,
    ticks: { show: false },
  };
  const formatTimes: uPlot.Axis.Values = (_plot, ticks, _axis, _space, stepS) =>
    ticks.map((time) => formatClock(1000 * time).slice(0, stepS < 60 ? 8 : 5));
  const isFilled = lines.filter((line) => !line.isDashed).length === 1;
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 32, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "page" } },
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)] },
    scales: {
      x: {
        range: ({ data: [times] }) => getTimeRange(times[0] ?? 0, times[times.length - 1] ?? 0),
      },
      y: { range: (_plot, _min, max) => [0, Math.max(1.1 * max, minTop)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 60,
        incrs: TICK_STEPS_S,
        grid: { show: false },
        values: formatTimes,
      },
      {
        ...axis,
        size: 64,
        space: 26,
        grid: { stroke: resolveColor(element, "border"), width: 1 },
        values: (_plot, ticks) => ticks.map(format),
        incrs: isBytes ? POWERS_OF_TWO : ROUND_NUMBERS,
      },
    ],
    series: [
      {},
      ...lines.map((line) => buildSeries(line, resolveColor(element, line.color), isFilled)),
    ],
  };
}

function getTimeRange(first: number, last: number): [number, number] {
  return [Math.min(first, last - MIN_SPAN_S), last];
}

function buildSeries({ isDashed, isStepped }: Line, rgb: string, isFilled: boolean): uPlot.Series {
  return {
    stroke: rgb,
    width: isDashed ? 1.5 : 2,
    points: { show: false, size: 5, fill: rgb, filter: listIsolatedPoints },
    ...(isDashed ? { dash: [4, 4] } : isFilled && { fill: rgb.replace(")", ", 0.1)") }),
    ...(isStepped && { paths: uPlot.paths.stepped?.({ align: -1 }) }),
  };
}

/** List the samples without a neighbour, which no line would show. */
function listIsolatedPoints(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  return [...values.keys()].filter((i) => values[i - 1] == null && values[i + 1] == null);
}

/** Return a theme colour as `rgb(…)`, since a canvas does not know CSS variables. */
function resolveColor(element: HTMLElement, name: string): string {
  element.style.outlineColor = `var(--${name})`;
  return getComputedStyle(element).outlineColor;
}
