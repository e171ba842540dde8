// The frame around the pages: navigation, the state of the cluster and of the connection, and the user.

import { ApiError, connection, credentials } from "./api.js";
import { state, subscribe } from "./cluster.js";
import { showShortcuts } from "./keyboard.js";
import { roleNames, showAccess } from "./pages/access.js";
import { loadPermissions, may } from "./permissions.js";
import { logOut } from "./provider.js";
import { currentRoute, match } from "./router.js";
import { PAGES, SECTIONS } from "./sections.js";
import { toggleTheme } from "./theme.js";
import { closeDialogs } from "./ui/dialog.js";
import { h, patch } from "./ui/dom.js";
import { icon } from "./ui/icons.js";
import { badge, button, empty, failure, heading, link, loading, muted, notice, row, toasts } from "./ui/widgets.js";

function verdict() {
  const { summary, error } = state;
  if (error) return badge("No connection", "bad");
  if (!summary) return null;
  if (summary.stale) return badge("No quorum", "bad");
  if (summary.leaderless_partitions > 0) return badge("Partitions offline", "bad");
  if (summary.under_min_isr_partitions > 0) return badge("Writes refused", "bad");
  const { active, registered } = summary.brokers;
  const isWhole = active === registered && summary.under_replicated_partitions === 0;
  return badge(`${active} of ${registered} brokers active`, isWhole ? "good" : "warn");
}

/** A page may not call another origin, so it offers links to the same page on the other nodes. */
function otherNodes() {
  const others = state.brokers.filter(
    (broker) => broker.node_id !== state.summary?.node_id && broker.status !== "fenced",
  );
  const links = others.map(({ node_id, admin }) =>
    h("a", { href: `${location.protocol}//${admin}/${location.hash}` }, `node ${node_id} (${admin})`),
  );
  return links.length > 0 && row("Continue on", links);
}

function connectionNotice() {
  const { summary, error } = state;
  if (error instanceof ApiError && error.status === 0) {
    const peer = connection.isDev ? "kontiki dev" : `node ${summary?.node_id ?? state.identity?.node_id}`;
    const title = h("strong", {}, `Lost the connection to ${peer}.`);
    return notice(
      "bad",
      title,
      " The page shows its last answers and keeps trying.",
      !connection.isDev && otherNodes(),
    );
  }
  if (error) return failure(error);
  return (
    summary?.stale &&
    notice(
      "bad",
      h("strong", {}, "No quorum. "),
      `Node ${summary.node_id} has no contact with an active controller. What it shows may be out of date.`,
    )
  );
}

const currentSection = () => `/${currentRoute().split("/")[1] ?? ""}`;

function navigation() {
  const current = currentSection();
  return SECTIONS.filter(({ needs }) => !needs || may(needs, "cluster")).map(({ route, name, symbol }) =>
    h("a", { href: `#${route}`, "data-key": route, "aria-current": route === current && "page" }, icon(symbol), name),
  );
}

function status() {
  const { identity, summary } = state;
  const roles = roleNames(identity);
  return [
    verdict() && link("/", verdict()),
    h("div", { class: "clip", title: identity?.principal }, identity?.principal),
    roles && h("div", { class: "clip muted", title: roles }, `Roles: ${roles}`),
    identity && !state.error && muted(`Node ${summary?.node_id ?? identity.node_id} answers · ${identity.version}`),
  ];
}

const notFound = () => [
  heading("Page not found"),
  empty("The console has no page at this address.", link("/", "Go to the overview")),
];

/** @param {AbortSignal} signal */
export function showShell(signal) {
  const nav = h("nav", { "aria-label": "Main" });
  const [summary, banner] = [h("div", { class: "status" }), h("div", { class: "stack banner" })];
  const main = h("main", { class: "stack", tabindex: -1 });
  const isKnown = state.identity !== undefined && state.identity.principal !== "User:ANONYMOUS";
  const tools = h(
    "div",
    { class: "tools" },
    button("Light or dark", toggleTheme, { kind: "plain", symbol: "theme" }),
    button("Shortcuts", showShortcuts, { kind: "plain", symbol: "keyboard" }),
    isKnown && button("Your access", showAccess, { kind: "plain", symbol: "user" }),
    credentials.get() !== null && button("Log out", logOut, { kind: "plain", symbol: "logout" }),
  );
  const brand = h(
    "div",
    { class: "brand" },

    "Kontiki",
    connection.isDev && badge("dev"),
  );
  document.body.replaceChildren(
    button("Skip to the content", () => main.focus(), { kind: "skip" }),
    h(
      "div",
      { class: "shell" },
      h("aside", {}, brand, nav, tools, summary),
      h("div", { class: "content" }, banner, main),
    ),
    toasts,
  );
  subscribe(signal, () => {
    patch(summary, status());
    patch(banner, connectionNotice());
    main.classList.toggle("disconnected", state.error !== undefined);
  });

  let visit = new AbortController();
  const openPage = async () => {
    visit.abort();
    const { signal } = (visit = new AbortController());
    closeDialogs();
    const { page, names } = match(PAGES) ?? { page: notFound, names: [] };
    main.replaceChildren(loading());
    await loadPermissions(
      { "/topics": { topic: names[0] }, "/groups": { group: names[0] } }[currentSection()] ?? {},
      signal,
    );
    if (signal.aborted) return;
    patch(nav, navigation());
    main.replaceChildren();
    patch(main, page(signal, ...names));
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  };
  addEventListener("hashchange", openPage, { signal });
  signal.addEventListener("abort", () => visit.abort());
  openPage();
}
