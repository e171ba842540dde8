// The console's entry point: finds out whether a login is needed, and then starts the pages.

import { ApiError, connection, get } from "./api.js";
import { state, watchCluster } from "./cluster.js";
import { stopDemo } from "./demo.js";
import { listenForShortcuts } from "./keyboard.js";
import { logIn } from "./pages/login.js";
import { rest } from "./poll.js";
import { showShell } from "./shell.js";
import { restoreTheme } from "./theme.js";
import { watchTraffic } from "./traffic.js";
import { h } from "./ui/dom.js";
import { failure } from "./ui/widgets.js";

const RETRY_MS = 1000;

/** @param {AbortSignal} signal */
async function identify(signal) {
  for (;;) {
    try {
      return await get("v1/whoami");
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) return logIn(error);
      // The overview of `kontiki dev` can start a node when none runs.
      if (connection.isDev) return undefined;
      document.body.replaceChildren(h("main", { class: "login" }, failure(error)));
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
