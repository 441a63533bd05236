/** The time, and whether the tab is visible. A hidden tab asks the cluster for no updates. */

import { Store } from "./store";

export const nowMs = new Store(Date.now());
export const isVisible = new Store(!document.hidden);

setInterval(() => nowMs.set(Date.now()), 1000);
document.addEventListener("visibilitychange", () => isVisible.set(!document.hidden));
