import { useLayoutEffect, useState } from "preact/hooks";
import { capitalize } from "~/core/format";
import { useMay } from "~/state/context";
import { useSegments } from "~/state/router";
import { logOut, type Session } from "~/state/session";
import { useStore } from "~/state/store";
import { chooseTheme, theme } from "~/state/theme";
import { Icon } from "~/ui/Icon";
import { Link } from "~/ui/Link";
import { showToast } from "~/ui/Toasts";
import { LiveBadge } from "./connection";
import { SECTIONS } from "./routes";

/** The menu. On a phone it folds into a bar. */
export function Sidebar({ session, user }: { session: Session; user?: string }) {
  const [current = "overview", object] = useSegments();
  const [isOpen, setOpen] = useState(false);
  const may = useMay();
  const otherTheme = useStore(theme) === "dark" ? "light" : "dark";
  useLayoutEffect(() => setOpen(false), [current, object]);
  return (
    <header class={isOpen ? "sidebar open" : "sidebar"}>
      <div class="brand">
        <Icon name="logo" />
        <b>Skep</b>
        <LiveBadge />
        <button
          type="button"
          class="plain menu-button"
          aria-label="Menu"
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          <Icon name={isOpen ? "close" : "menu"} />
        </button>
      </div>
      <nav aria-label="Main">
        {SECTIONS.filter(({ right }) => may(right)).map(({ name }) => (
          <Link key={name} to={name === "overview" ? "/" : `/${name}`} isCurrent={name === current}>
            <Icon name={name} />
            {capitalize(name)}
          </Link>
        ))}
      </nav>
      <div class="account">
        <p>
          <strong title={user}>{user}</strong>
          <small title={session.Name}>{session.Name}</small>
        </p>
        <button
          type="button"
          class="plain"
          aria-label={`Use the ${otherTheme} theme`}
          title={`Use the ${otherTheme} theme`}
          onClick={() => chooseTheme(otherTheme)}
        >
          <Icon name="theme" />
        </button>
        <button
          type="button"
          class="plain"
          aria-label="Log out"
          title="Log out"
          onClick={() => logOut().catch((error) => showToast("bad", error.message))}
        >
          <Icon name="logout" />
        </button>
      </div>
    </header>
  );
}
