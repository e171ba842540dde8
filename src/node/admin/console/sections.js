// The entries of the navigation, and the page of each address.

import { aclsPage } from "./pages/acls.js";
import { brokerPage } from "./pages/broker.js";
import { brokersPage } from "./pages/brokers.js";
import { clientsPage } from "./pages/clients.js";
import { consumersPage, topicUsersPage } from "./pages/consumers.js";
import { deletedTopicsPage } from "./pages/deleted.js";
import { groupPage } from "./pages/group.js";
import { groupsPage } from "./pages/groups.js";
import { historyPage } from "./pages/history.js";
import { limitsPage } from "./pages/limits.js";
import { linkPage, linksPage } from "./pages/links.js";
import { movesPage } from "./pages/moves.js";
import { overviewPage } from "./pages/overview.js";
import { partitionPage } from "./pages/partition.js";
import { quotasPage } from "./pages/quotas.js";
import { recordsPage } from "./pages/records.js";
import { replicasPage } from "./pages/replicas.js";
import { rolePage, rolesPage } from "./pages/roles.js";
import { schemasPage, subjectPage } from "./pages/schemas.js";
import { searchPage } from "./pages/search.js";
import { tiersPage } from "./pages/tiers.js";
import { topicConfigsPage } from "./pages/topic.js";
import { topicsPage } from "./pages/topics.js";
import { usersPage } from "./pages/users.js";

/** @import {Page} from "./router.js" */
/** @import {IconName} from "./ui/icons.js" */

/**
 * `key` follows `g` in the keyboard shortcut. `needs` is an operation on the cluster.
 * @type {{route: string, name: string, symbol: IconName, key: string, needs?: "Describe" | "DescribeConfigs" | "Alter"}[]}
 */
export const SECTIONS = [
  { route: "/", name: "Overview", symbol: "overview", key: "o" },
  { route: "/brokers", name: "Brokers", symbol: "brokers", key: "b", needs: "Describe" },
  { route: "/topics", name: "Topics", symbol: "topics", key: "t" },
  { route: "/groups", name: "Groups", symbol: "groups", key: "g" },
  { route: "/clients", name: "Clients", symbol: "clients", key: "i", needs: "Describe" },
  { route: "/schemas", name: "Schemas", symbol: "schemas", key: "c" },
  { route: "/moves", name: "Moves", symbol: "moves", key: "m", needs: "Describe" },
  { route: "/links", name: "Links", symbol: "links", key: "l", needs: "Describe" },
  { route: "/tiers", name: "Tiered storage", symbol: "tiers", key: "s", needs: "Describe" },
  { route: "/security", name: "Users and ACLs", symbol: "security", key: "u", needs: "Describe" },
  { route: "/quotas", name: "Quotas", symbol: "quotas", key: "q", needs: "DescribeConfigs" },
  { route: "/history", name: "History", symbol: "history", key: "h", needs: "Alter" },
];

/** @type {Record<string, Page>} */
export const PAGES = {
  "/": overviewPage,
  "/brokers": brokersPage,
  "/brokers/*": brokerPage,
  "/topics": topicsPage,
  "/topics/*": replicasPage,
  "/topics/*/records": recordsPage,
  "/topics/*/search": searchPage,
  "/topics/*/groups": consumersPage,
  "/topics/*/users": topicUsersPage,
  "/topics/*/configs": topicConfigsPage,
  "/topics/*/partitions/*": partitionPage,
  "/deleted-topics": deletedTopicsPage,
  "/limits": limitsPage,
  "/groups": groupsPage,
  "/groups/*": groupPage,
  "/clients": clientsPage,
  "/schemas": schemasPage,
  "/schemas/*": subjectPage,
  "/moves": movesPage,
  "/links": linksPage,
  "/links/*": linkPage,
  "/tiers": tiersPage,
  "/security": usersPage,
  "/security/roles": rolesPage,
  "/security/roles/*": rolePage,
  "/security/acls": aclsPage,
  "/quotas": quotasPage,
  "/history": historyPage,
};
