import { useEffect, useState } from "preact/hooks";
import { openStream } from "~/api/stream";

const DELAY_MS = 300;

/**
 * Return whether a log is known to be empty. A stream that follows it cannot show that, since it
 * looks the same while the nodes still read. So if it stays silent, read the log once to its end.
 */
export function useIsEmpty(target: string, isSilent: boolean): boolean {
  const [isEmpty, setEmpty] = useState(false);
  useEffect(() => {
    if (!isSilent) return;
    let close = () => {};
    const timer = setTimeout(() => {
      const onEnd = (error?: Error) => setEmpty(!error);
      close = openStream(target, { onOpen() {}, onData: () => close(), onEnd }).close;
    }, DELAY_MS);
    return () => {
      clearTimeout(timer);
      close();
    };
  }, [isSilent]);
  return isEmpty;
}
