import { render } from "preact";
import { App } from "~/shell/App";
import { startRouter } from "~/state/router";
import { startSession } from "~/state/session";
import { startTheme } from "~/state/theme";
import "~/styles/index.css";

startTheme();
startRouter();
startSession();
render(<App />, document.getElementById("app") as HTMLElement);
