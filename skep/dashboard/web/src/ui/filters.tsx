/** Controls whose values are parameters of the address. */

import { useLayoutEffect, useState } from "preact/hooks";
import { setParams, useParams } from "~/state/router";
import { Icon } from "./Icon";

const TYPING_DELAY_MS = 200;

interface SearchProps {
  label: string;
  param?: string;
  maxLength?: number;
}

export function SearchBox({ label, param = "search", maxLength }: SearchProps) {
  const value = useParams()[param] ?? "";
  const [text, setText] = useState(value);
  useLayoutEffect(() => setText(value), [value]);
  useLayoutEffect(() => {
    if (text === value) return;
    const timer = setTimeout(() => setParams({ [param]: text }), TYPING_DELAY_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <span class="search">
      <Icon name="search" />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        maxLength={maxLength}
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
      />
    </span>
  );
}

interface ChoiceProps {
  label: string;
  param: string;
  /** Each value with its label. The value "" removes the parameter. */
  options: [string, string][];
}

export function Select({ label, param, options }: ChoiceProps) {
  return (
    <select
      aria-label={label}
      value={useParams()[param] ?? ""}
      onChange={(event) => setParams({ [param]: event.currentTarget.value })}
    >
      {options.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  );
}

export function Segments({ label, param, options, current }: ChoiceProps & { current: string }) {
  return (
    <fieldset class="segments" aria-label={label}>
      {options.map(([value, text]) => (
        <button
          key={value}
          type="button"
          aria-pressed={value === current}
          onClick={() => setParams({ [param]: value })}
        >
          {text}
        </button>
      ))}
    </fieldset>
  );
}
