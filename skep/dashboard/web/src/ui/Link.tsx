import type { ComponentChildren } from "preact";
import { BASE, isWebAddress, path, withQuery } from "~/core/url";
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
    <a
      href={BASE + to}
      onClick={follow}
      aria-label={label}
      title={label}
      aria-current={current}
      {...rest}
    />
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

/** A link to an application, in a new tab. Any other kind of address stays text. */
export function ExternalLink({ to }: { to: string }) {
  if (!isWebAddress(to)) return <span>{to}</span>;
  return (
    <a href={to} class="external" target="_blank" rel="noopener noreferrer">
      {to}
    </a>
  );
}
