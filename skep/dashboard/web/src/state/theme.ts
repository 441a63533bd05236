/** The colour scheme. It follows the system, unless the user has chosen the other one. */

import { Store } from "./store";

type Theme = "light" | "dark";

const ITEM = "skep.theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const getSystemTheme = (): Theme => (prefersDark.matches ? "dark" : "light");

export const theme = new Store<Theme>("light");

export function startTheme(): void {
  applyTheme();
  prefersDark.addEventListener("change", applyTheme);
}

export function chooseTheme(chosen: Theme): void {
  if (chosen === getSystemTheme()) localStorage.removeItem(ITEM);
  else localStorage.setItem(ITEM, chosen);
  applyTheme();
}

function applyTheme(): void {
  const current = (localStorage.getItem(ITEM) as Theme | null) ?? getSystemTheme();
  document.documentElement.style.colorScheme = current;
  theme.set(current);
}
