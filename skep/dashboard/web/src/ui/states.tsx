/** The empty, loading and error states. */

import type { ComponentChildren } from "preact";
import type { ApiError } from "~/api/http";
import { capitalize } from "~/core/format";
import type { Query } from "~/state/query";
import type { Tone } from "./Badge";
import { Command } from "./Command";
import { Icon, type IconName } from "./Icon";

interface EmptyProps {
  icon: IconName;
  title: string;
  command?: string | false;
  children?: ComponentChildren;
}

export function Empty({ icon, title, command, children }: EmptyProps) {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children && <p>{children}</p>}
      {command && <Command text={command} />}
    </div>
  );
}

export function Loading() {
  return (
    <div class="loading" role="status" aria-label="Loading">
      <span />
      <span />
      <span />
    </div>
  );
}

export function Failure({ error }: { error: ApiError }) {
  const message = capitalize(error.message);
  if (error.status === 403)
    return (
      <Empty icon="secrets" title="Not allowed">
        {message}
      </Empty>
    );
  if (error.status === 404)
    return (
      <Empty icon="search" title="Not found">
        {message}
      </Empty>
    );
  const title = error.isTemporary ? "Not available, trying again" : "Not available";
  return (
    <Empty icon="warning" title={title}>
      {message}
    </Empty>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone} />
      <div>{children}</div>
    </div>
  );
}

/** Render a query's data, or its loading or error state. */
export function Loaded<T>(props: { query: Query<T>; children: (data: T) => ComponentChildren }) {
  const { data, error } = props.query;
  if (data === undefined) return error ? <Failure error={error} /> : <Loading />;
  return (
    <>
      {error && <p class="stale">Not up to date: {error.message}</p>}
      {props.children(data)}
    </>
  );
}
