/** The parts of a page: its header, tabs, cards and lists of facts. */

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { ExternalLink, Link } from "./Link";

const MAX_ADDRESSES = 6;

interface HeaderProps {
  title: string;
  /** The label and path of each page above this one. */
  parents?: [string, string][];
  badge?: ComponentChildren;
  subtitle?: ComponentChildren;
  /** The URLs of an application. */
  addresses?: string[];
  children?: ComponentChildren;
}

export function PageHeader({
  title,
  parents,
  badge,
  subtitle,
  addresses = [],
  children,
}: HeaderProps) {
  useEffect(() => {
    document.title = `${title} · Skep`;
  }, [title]);
  return (
    <div class="page-header">
      <div>
        {parents && (
          <nav class="breadcrumbs" aria-label="Breadcrumbs">
            {parents.map(([label, to]) => (
              <Link key={to} to={to}>
                {label}
              </Link>
            ))}
          </nav>
        )}
        <div class="row">
          <h1>{title}</h1>
          {badge}
        </div>
        {subtitle && <p class="muted">{subtitle}</p>}
        {addresses.length > 0 && (
          <ul class="addresses" aria-label="Addresses">
            {addresses.slice(0, MAX_ADDRESSES).map((address) => (
              <li key={address}>
                <ExternalLink to={address} />
              </li>
            ))}
            {addresses.length > MAX_ADDRESSES && (
              <li>and {addresses.length - MAX_ADDRESSES} more</li>
            )}
          </ul>
        )}
      </div>
      <div class="row">{children}</div>
    </div>
  );
}

export interface Tab {
  /** The last segment of the address; "" for the first tab. */
  name: string;
  label: string;
  isHidden?: boolean;
  content: ComponentChildren;
}

/** Tabs with addresses. A shared address opens a hidden tab too, which then shows the refusal. */
export function Tabs({ base, current, tabs }: { base: string; current: string; tabs: Tab[] }) {
  const chosen = tabs.find((tab) => tab.name === current) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label="Views">
        {tabs
          .filter((tab) => !tab.isHidden)
          .map((tab) => (
            <Link
              key={tab.name}
              to={tab.name ? `${base}/${tab.name}` : base}
              isCurrent={tab === chosen}
            >
              {tab.label}
            </Link>
          ))}
      </nav>
      <div class="column" key={chosen?.name}>
        {chosen?.content}
      </div>
    </>
  );
}

interface CardProps {
  title: string;
  tools?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, tools, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {tools && <div class="row">{tools}</div>}
      </header>
      {children}
    </section>
  );
}

/** Labelled values, without the empty ones. */
export function Facts(props: { facts: Record<string, ComponentChildren>; isAligned?: boolean }) {
  const { facts, isAligned } = props;
  return (
    <dl class={isAligned ? "facts aligned" : "facts"}>
      {Object.entries(facts)
        .filter(([, value]) => value)
        .map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

export function Labels({ labels }: { labels?: Record<string, string> | null }) {
  const entries = Object.entries(labels ?? {});
  if (!entries.length) return null;
  return (
    <ul class="labels" aria-label="Labels">
      {entries.map(([key, value]) => (
        <li key={key}>
          <span class="muted">{key}=</span>
          {value}
        </li>
      ))}
    </ul>
  );
}
