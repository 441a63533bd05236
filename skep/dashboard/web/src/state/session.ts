/** Logins: by the code of `skep dashboard`, by a token, or through a provider. */

import { request, sessionKey } from "~/api/http";
import { BASE } from "~/core/url";
import { replaceAddress } from "./router";
import { Store } from "./store";

const FLOW_ITEM = "skep.login-flow";

export interface Session {
  Mode: "loopback" | "hosted";
  Name: string;
  IsLoggedIn: boolean;
  Providers: string[];
}

/** The session, and the reason why a login failed or the session ended. Empty while loading. */
export const login = new Store<{ session?: Session; problem?: string }>({});

export function startSession(): void {
  void changeSession(logInFromAddress);
  addEventListener("hashchange", () => changeSession(logInFromAddress));
  addEventListener("storage", () => changeSession(async () => {})); // another tab logged in or out
}

export const logIn = (token: string) => changeSession(() => createSession({ Token: token.trim() }));

export const logOut = async () => {
  await request("DELETE", "/session");
  await changeSession(async () => sessionKey.clear());
};

export async function logInWithProvider(provider: string): Promise<void> {
  try {
    const { URL, Flow } = await request<{ URL: string; Flow: string }>(
      "POST",
      "/session/provider",
      {
        body: { Provider: provider },
      },
    );
    const page = location.pathname + location.search;
    sessionStorage.setItem(FLOW_ITEM, JSON.stringify({ flow: Flow, page }));
    location.assign(URL);
  } catch (error) {
    login.set({ ...login.value, problem: (error as Error).message });
  }
}

/** Show the login page, after the server has refused the session. */
export function endSession(problem: string): void {
  const { session } = login.value;
  if (session?.IsLoggedIn) login.set({ session: { ...session, IsLoggedIn: false }, problem });
}

async function changeSession(change: () => Promise<void>): Promise<void> {
  let problem: string | undefined;
  const recordProblem = (error: Error) => {
    problem ??= error.message;
    return login.value.session;
  };
  await change().catch(recordProblem);
  const session = await request<Session>("GET", "/session").catch(recordProblem);
  login.set({ session, problem });
}

/** Use the credential in the address, and remove it from the browser's history. */
async function logInFromAddress(): Promise<void> {
  const { pathname, search, hash } = location;
  const code = new URLSearchParams(hash.slice(1)).get("code");
  if (code) {
    replaceAddress(pathname + search);
    await createSession({ Token: code });
  } else if (pathname === `${BASE}/callback`) {
    const { flow, page } = JSON.parse(sessionStorage.getItem(FLOW_ITEM) ?? "{}");
    sessionStorage.removeItem(FLOW_ITEM);
    replaceAddress(page ?? `${BASE}/`);
    if (!flow) throw new Error("the login was not started in this tab: log in again");
    await createSession({ Flow: flow, Callback: search.slice(1) });
  }
}

async function createSession(body: object): Promise<void> {
  sessionKey.set((await request<{ Key: string }>("POST", "/session", { body })).Key);
}
