import { useState } from "preact/hooks";
import { capitalize } from "~/core/format";
import { logIn, logInWithProvider, type Session } from "~/state/session";
import { Command } from "~/ui/Command";
import { Icon } from "~/ui/Icon";
import { Notice } from "~/ui/states";

export function LoginPage({ session, problem }: { session?: Session; problem?: string }) {
  return (
    <main class="login card column">
      <Icon name="logo" />
      <h1>Log in to Skep</h1>
      {problem && <Notice tone="bad">{capitalize(problem)}</Notice>}
      {!session && (
        <button type="button" onClick={() => location.reload()}>
          Try again
        </button>
      )}
      {session?.Mode === "hosted" && <LoginForm providers={session.Providers} />}
      {session?.Mode === "loopback" && (
        <>
          <p>
            Open the address that this command prints. Each address works only once. For a new one,
            press Enter in the command's terminal.
          </p>
          <Command text="skep dashboard" />
        </>
      )}
    </main>
  );
}

function LoginForm({ providers }: { providers: string[] }) {
  const [token, setToken] = useState("");
  const [isBusy, setBusy] = useState(false);
  async function submit(event: Event) {
    event.preventDefault();
    if (isBusy) return; // a one-time token would fail the second time
    setBusy(true);
    await logIn(token);
    setBusy(false);
  }
  return (
    <form class="column" onSubmit={submit}>
      {providers.map((name) => (
        <button key={name} type="button" class="primary" onClick={() => logInWithProvider(name)}>
          Log in with {name}
        </button>
      ))}
      <label class="field">
        Token
        <input
          type="password"
          autocomplete="current-password"
          required
          value={token}
          onInput={(event) => setToken(event.currentTarget.value)}
        />
      </label>
      <button type="submit" class={providers.length ? "" : "primary"} aria-disabled={isBusy}>
        Log in
      </button>
      <small>
        Ask an administrator for a token, or create one with <code>skep token create</code>.
      </small>
    </form>
  );
}
