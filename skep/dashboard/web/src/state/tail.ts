import { useMemo, useRef, useState } from "preact/hooks";

const RENDER_DELAY_MS = 100;

export type Numbered<T> = T & { number: number };

/** Keep the last items of a stream, and render them in batches. A pause freezes the result. */
export function useTail<T>(limit: number, isPaused: boolean) {
  const [items, setItems] = useState<Numbered<T>[]>([]);
  const shown = useRef(items);
  const append = useMemo(() => {
    let kept: Numbered<T>[] = [];
    let count = 0;
    let timer = 0;
    return (added: T[]) => {
      kept = [...kept, ...added.map((item) => ({ ...item, number: count++ }))].slice(-limit);
      if (timer) return;
      timer = setTimeout(() => {
        timer = 0;
        setItems(kept);
      }, RENDER_DELAY_MS);
    };
  }, [limit]);
  if (!isPaused || !shown.current.length) shown.current = items;
  return { items: shown.current, isTruncated: Boolean(shown.current[0]?.number), append };
}
