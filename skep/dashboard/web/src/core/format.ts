/** Format numbers, times and names. A missing number is shown as a dash. */

export const NONE = "–";

export type Format = (value: number | null | undefined) => string;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const dateAndTime = new Intl.DateTimeFormat("en", {
  dateStyle: "medium",
  timeStyle: "short",
  hourCycle: "h23",
});
const hundredths = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });

/** Keep three digits and at most two decimals. A small amount never looks like none. */
function round(value: number): string {
  if (value > 0 && value < 0.005) return "<0.01";
  return (value < 10 ? hundredths : value < 1000 ? precise : whole).format(value);
}

function orNone(format: (value: number) => string): Format {
  return (value) => (value == null ? NONE : format(value));
}

export const formatNumber = orNone(round);
export const formatPercent = orNone((value) => `${round(value)}%`);
export const formatRate = orNone((value) => `${round(value)}/s`);
export const formatCores = orNone((nanoCpus) => round(nanoCpus / 1e9));
export const formatMs = orNone((ms) => (ms < 1000 ? `${round(ms)} ms` : `${round(ms / 1000)} s`));
export const formatByteRate = orNone((bytes) => `${formatBytes(bytes)}/s`);

export const formatBytes: Format = orNone((bytes) => {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 5);
  return `${round(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
});

export function formatCount(count: number, noun: string): string {
  return `${whole.format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** Format a duration in its largest unit that fits twice, as in `90 s` or `5 min`. */
export function formatDuration(seconds: number): string {
  const units = { years: 365 * 86400, days: 86400, h: 3600, min: 60 };
  const [unit, size] = Object.entries(units).find(([, size]) => seconds >= 2 * size) ?? ["s", 1];
  return `${Math.round(seconds / size)} ${unit}`;
}

/** Format a duration of a spec exactly, as in `1 min 30 s`. */
export function formatNs(ns: number): string {
  const ms = Math.round(ns / 1e6);
  if (ms < 1000) return `${ms} ms`;
  const parts = { h: Math.floor(ms / 3.6e6), min: Math.floor(ms / 6e4) % 60, s: (ms % 6e4) / 1000 };
  return Object.entries(parts)
    .flatMap(([unit, count]) => (count ? `${count} ${unit}` : []))
    .join(" ");
}

export function formatRelativeTime(timeMs: number, nowMs: number): string {
  const seconds = (nowMs - timeMs) / 1000;
  if (Math.abs(seconds) < 5) return "just now";
  return seconds > 0 ? `${formatDuration(seconds)} ago` : `in ${formatDuration(-seconds)}`;
}

export function formatClock(timeMs: number): string {
  return new Date(timeMs).toTimeString().slice(0, 8);
}

/** Remove an image's digest, or shorten it if the image has no tag. */
export function formatImage(image: string): string {
  const [name = "", digest] = image.split("@");
  return !digest || /:[^/]+$/.test(name) ? name : `${name}@${digest.slice(0, 19)}`;
}

/** Shorten each digest in a text to twelve digits, as in an image's short id. */
export function shortenDigests(text: string): string {
  return text.replace(/(sha256:[0-9a-f]{12})[0-9a-f]{52}/g, "$1");
}

/** Shorten the digests and task names in a manager's message, and show its times as local times. */
export function formatMessage(message: string): string {
  return shortenDigests(message)
    .replace(/([\w-]\.\d+)\.[a-z0-9]{25}\b/g, "$1")
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) =>
      Date.parse(time) ? dateAndTime.format(Date.parse(time)) : time,
    );
}

export function formatWords(identifier: string): string {
  return identifier.replace(/[_-]/g, " ");
}

/** Capitalize the first word, unless it looks like a name or an address. */
export function capitalize(text: string): string {
  return text.replace(/^[a-z](?=[a-z-]*( |$))/, (letter) => letter.toUpperCase());
}

/** Remove a log line's colours, and escape characters that would hide or reorder its text. */
export function formatLogText(text: string): string {
  return text
    .replace(/\p{Cc}(?<!\t)\[[\d;]*[mK]|\r$/gu, "")
    .replaceAll("\r", "\n")
    .replace(
      /(?![\t\n])[\p{Cc}\p{Bidi_Control}]/gu,
      (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
}
