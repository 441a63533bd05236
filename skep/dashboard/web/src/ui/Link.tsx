import type { ComponentChildren } from "preact";
import { BASE, path, withQuery } from "~/core/url";
import { navigate } from "~/state/router";

interface Props {
  to: string;
  class?: string;
  label?: string;
  isCurrent?: boolean;
  children: ComponentChildren;
}

/** A link to a page of the dashboard. */
export function Link({ to, label, isCurrent, ...rest }: Props) {
  function follow(event: MouseEvent) {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    navigate(BASE + to);
  }
  const current = isCurrent ? "page" : undefined;
  return (
    <a href={BASE + to} onClick={follow} aria-label={label} aria-current={current} {...rest} />
  );
}

const KINDS_WITH_PAGES = ["stack", "service", "task", "node", "secret"];

/** An object's name, linked to its page if the kind has one. */
export function ObjectLink({ kind, name, id }: { kind: string; name: string; id?: string }) {
  if (name && kind === "volume")
    return <Link to={withQuery("/volumes", { search: name })}>{name}</Link>;
  if (!name || !KINDS_WITH_PAGES.includes(kind)) return <>{name}</>;
  return <Link to={path`/${kind}s/${id || name}`}>{name}</Link>;
}
