/** Combine the histories of several objects into the lines of a graph. */

type Values = (number | null)[];
type MetricOf<H> = { [Key in keyof H]: H[Key] extends Values ? Key : never }[keyof H];

const OPEN_STEPS = 2;

const add = (a: number, b: number) => a + b;

/**
 * Return the times since the first sample of the metric `first`, and functions that combine a
 * metric's values at those times. All histories of a response have the same steps.
 */
export function alignHistories<H extends { Start: string; StepSeconds: number }>(
  histories: H[],
  first: MetricOf<H>,
  nowS: number,
) {
  const { Start = "", StepSeconds = 0 } = histories[0] ?? {};
  function combineStep(metric: MetricOf<H>, step: number, combine: typeof add) {
    const values = histories.flatMap((history) => (history[metric] as Values)[step] ?? []);
    return values.length ? values.reduce((a, b) => combine(a, b)) : null;
  }
  const allSteps = [...((histories[0]?.[first] ?? []) as Values).keys()];
  const hasSample = (step: number) => combineStep(first, step, add) !== null;
  // The newest steps may still wait for the nodes' reports, which is no gap.
  const count = Math.max(allSteps.findLastIndex(hasSample) + 1, allSteps.length - OPEN_STEPS);
  const steps = allSteps.slice(allSteps.find(hasSample), count);
  const times = steps.map((step) => Date.parse(Start) / 1000 + step * StepSeconds);
  // The last step lasts until now, so even a single step draws a line.
  const end = times
    .slice(-1)
    .map((start) => Math.min(Math.max(nowS, start + 1), start + StepSeconds));
  const combineAll = (combine: typeof add) => (metric: MetricOf<H>) =>
    [...steps, ...steps.slice(-1)].map((step) => combineStep(metric, step, combine));
  return { times: [...times, ...end], sum: combineAll(add), max: combineAll(Math.max) };
}
