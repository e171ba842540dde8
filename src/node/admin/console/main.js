// The console's entry point: finds out whether a login is needed, and then starts the pages.

import { ApiError, connection, credentials, get, messageOf } from "./api.js";
import { state, watchCluster } from "./cluster.js";
import { stopDemo } from "./demo.js";
import { listenForShortcuts } from "./keyboard.js";
import { logIn } from "./pages/login.js";
import { rest } from "./poll.js";
import { returnFromProvider } from "./provider.js";
import { showShell } from "./shell.js";
import { restoreTheme } from "./theme.js";
import { watchTraffic } from "./traffic.js";
import { h, patch } from "./ui/dom.js";
import { button, failure, loading, toast } from "./ui/widgets.js";

const RETRY_MS = 1000;

function forget() {
  credentials.clear();
  location.reload();
}

/** @param {AbortSignal} signal */
async function identify(signal) {
  const waiting = h("main", { class: "login" }, loading());
  document.body.replaceChildren(waiting);
  /** @type {import("./pages/login.js").Arrival} */
  const arrival = await returnFromProvider().then(
    (isNew) => ({ isNew }),
    (error) => ({ error }),
  );
  for (;;) {
    try {
      const identity = await get("v1/whoami");
      // A link with a forged answer does not end the tab's login.
      if (arrival.error) toast(messageOf(arrival.error), "bad");
      return identity;
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) return logIn(error, arrival);
      // The overview of `kontiki dev` can start a node when none runs.
      if (connection.isDev) return undefined;
      // A node that has not caught up cannot check a provider's login.
      const retreat = credentials.get() && button("Log in another way", forget);
      patch(waiting, h("div", { class: "stack" }, failure(error), retreat));
      await rest(RETRY_MS, signal);
    }
  }
}

async function start() {
  const session = new AbortController();
  state.identity = await identify(session.signal);
  connection.onUnauthorized = () => {
    session.abort();
    stopDemo();
    // A new page holds nothing that the last user has read.
    location.reload();
  };
  showShell(session.signal);
  listenForShortcuts(session.signal);
  watchCluster(session.signal);
  watchTraffic(session.signal);
}

restoreTheme();
start();
