import type { ComponentChildren } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import type { ClusterStatus, ScopeStatus, WhoAmI } from "~/api/types";
import { hasRight } from "~/core/rights";
import { type May, RightsContext, StatusContext } from "~/state/context";
import { useQuery } from "~/state/query";
import { useSegments } from "~/state/router";
import { login, type Session } from "~/state/session";
import { useStore } from "~/state/store";
import { DialogOutlet } from "~/ui/actions";
import { PageHeader } from "~/ui/layout";
import { Failure, Loading, Notice } from "~/ui/states";
import { Toasts } from "~/ui/Toasts";
import { OutageBanner } from "./connection";
import { LoginPage } from "./LoginPage";
import { Page } from "./routes";
import { Sidebar } from "./Sidebar";

export function App() {
  const { session, problem } = useStore(login);
  if (session?.IsLoggedIn) return <Shell session={session} />;
  return session || problem ? <LoginPage session={session} problem={problem} /> : null;
}

function Shell({ session }: { session: Session }) {
  const { user, error, may } = useUser();
  const query = useQuery<ClusterStatus>(may("inspect cluster") && "/cluster/status", {
    everyMs: 2000,
    ignoresEvents: true,
  });
  const status = may("inspect cluster") ? query : { error };

  const segments = useSegments();
  const object = segments.slice(0, 2).join("/");
  const main = useRef<HTMLElement>(null);

  // Keyboards and screen readers start at the new page's content.
  useLayoutEffect(() => {
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [object]);

  const placeholder = error ? <Failure error={error} /> : <Loading />;
  return (
    <RightsContext.Provider value={may}>
      <StatusContext.Provider value={status}>
        <div class="shell">
          <Sidebar session={session} user={user?.User} />
          <main ref={main} class="column" tabIndex={-1}>
            <OutageBanner session={session} />
            <ErrorBoundary key={object}>
              {user ? <Page segments={segments} /> : placeholder}
            </ErrorBoundary>
          </main>
        </div>
        <DialogOutlet />
        <Toasts />
      </StatusContext.Provider>
    </RightsContext.Provider>
  );
}

function useUser() {
  const { data: user, error } = useQuery<WhoAmI>("/access/whoami", { ignoresEvents: true });
  const needsScopes = user && !user.IsUnrestricted && hasRight(user, [], "list stack");
  const { data: scopes = [] } = useQuery<ScopeStatus[]>(needsScopes && "/cluster/access/scopes", {
    everyMs: 30_000,
    ignoresEvents: true,
  });
  const may: May = (right, stack) => user !== undefined && hasRight(user, scopes, right, stack);
  return { user, error, may };
}

function ErrorBoundary({ children }: { children: ComponentChildren }) {
  const [error] = useErrorBoundary((error) => reportError(error));
  if (!error) return <>{children}</>;
  return (
    <>
      <PageHeader title="This page cannot be shown" />
      <Notice tone="bad">{String(error)}. If the cluster was upgraded, reload the page.</Notice>
    </>
  );
}
