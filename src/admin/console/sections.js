// The entries of the navigation, and the page of each address.

import { aclsPage } from "./pages/acls.js";
import { brokerPage } from "./pages/broker.js";
import { brokersPage } from "./pages/brokers.js";
import { groupPage } from "./pages/group.js";
import { groupsPage } from "./pages/groups.js";
import { historyPage } from "./pages/history.js";
import { movesPage } from "./pages/moves.js";
import { overviewPage } from "./pages/overview.js";
import { partitionPage } from "./pages/partition.js";
import { recordsPage } from "./pages/records.js";
import { replicasPage } from "./pages/replicas.js";
import { topicConfigsPage } from "./pages/topic.js";
import { topicsPage } from "./pages/topics.js";
import { usersPage } from "./pages/users.js";

/** @import {Page} from "./router.js" */
/** @import {IconName} from "./ui/icons.js" */

/**
 * `key` follows `g` in the keyboard shortcut.
 * @type {{route: string, name: string, symbol: IconName, key: string}[]}
 */
export const SECTIONS = [
  { route: "/", name: "Overview", symbol: "overview", key: "o" },
  { route: "/brokers", name: "Brokers", symbol: "brokers", key: "b" },
  { route: "/topics", name: "Topics", symbol: "topics", key: "t" },
  { route: "/groups", name: "Groups", symbol: "groups", key: "g" },
  { route: "/moves", name: "Moves", symbol: "moves", key: "m" },
  { route: "/security", name: "Users and ACLs", symbol: "security", key: "u" },
  { route: "/history", name: "History", symbol: "history", key: "h" },
];

/** @type {Record<string, Page>} */
export const PAGES = {
  "/": overviewPage,
  "/brokers": brokersPage,
  "/brokers/*": brokerPage,
  "/topics": topicsPage,
  "/topics/*": replicasPage,
  "/topics/*/records": recordsPage,
  "/topics/*/configs": topicConfigsPage,
  "/topics/*/partitions/*": partitionPage,
  "/groups": groupsPage,
  "/groups/*": groupPage,
  "/moves": movesPage,
  "/security": usersPage,
  "/security/acls": aclsPage,
  "/history": historyPage,
};
