// Line icons on a grid of 24 by 24.

import { svg } from "./dom.js";

const RING = "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0";
const PATHS = {
  overview: "M3 13h4l3-8 4 14 3-6h4",
  brokers: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h1M7.5 17h1",
  topics: "M12 4l9 4-9 4-9-4zM3 12l9 4 9-4M3 16l9 4 9-4",
  groups: "M6 8a3 3 0 1 0 6 0a3 3 0 1 0-6 0M3 20a6 6 0 0 1 12 0M16 5a3 3 0 0 1 0 6M18 15a6 6 0 0 1 3 5",
  clients: "M5 5h14v10H5zM2 19h20",
  schemas: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8-5 0 0 8-5 8",
  moves: "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4",
  links: "M9 7H7a5 5 0 0 0 0 10h2M15 7h2a5 5 0 0 1 0 10h-2M8 12h8",
  tiers: "M4 6a8 2.5 0 1 0 16 0a8 2.5 0 1 0-16 0M4 6l2 13c3 2 9 2 12 0l2-13",
  security: "M12 3l8 3v6c0 4-3 7.5-8 9-5-1.5-8-5-8-9V6z",
  quotas: "M5 19a9 9 0 1 1 14 0M12 14l4-5",
  history: `${RING}M12 7v5l3 2`,
  good: `${RING}M8 12.5l3 3 5-6.5`,
  info: `${RING}M12 11v5M12 8v.1`,
  warn: "M12 4l9.5 16h-19zM12 10v4M12 17v.1",
  bad: `${RING}M9 9l6 6M15 9l-6 6`,
  theme: `${RING}M12 3v18M12 8l4-4M12 13l7-6.5M12 18l9-8`,
  keyboard: "M3 6h18v12H3zM7 10h.1M12 10h.1M17 10h.1M8 14h8",
  user: "M8 8a4 4 0 1 0 8 0a4 4 0 1 0-8 0M5 21a7 6 0 0 1 14 0",
  logout: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
  plus: "M12 5v14M5 12h14",
  play: "M7 5l12 7-12 7z",
  pause: "M8 5v14M16 5v14",
  stop: "M6 6h12v12H6z",
  kill: "M13 3L5 14h6l-1 7 9-11h-6z",
  close: "M6 6l12 12M18 6L6 18",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const icon = (name) =>
  svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
