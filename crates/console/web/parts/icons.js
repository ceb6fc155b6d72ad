// Icons, drawn with lines in a square of 24.

import { h } from "../vendor/preact.js";

const ring = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

const PATHS = {
  overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
  nodes: "M3 4h18v6H3zM3 14h18v6H3zM7 7h.01M7 17h.01",
  topics: "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5",
  groups: `${ring(9, 8, 3.5)}M2.5 20a6.5 6 0 0 1 13 0M16 4.7a3.5 3.5 0 0 1 0 6.6M18.5 14.8a6 6 0 0 1 3 5.2`,
  schemas: "M9 4H6v6l-3 2 3 2v6h3M15 4h3v6l3 2-3 2v6h-3",
  connectors: "M9 3v5M15 3v5M6 8h12v4a6 6 0 0 1-12 0zM12 18v3",
  links: "M3 6h6v12H3zM15 6h6v12h-6zM9 12h6M12.5 9.5 15 12l-2.5 2.5",
  transactions: "M4 8h16M16 4l4 4-4 4M20 16H4M8 12l-4 4 4 4",
  access: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  timeline: `${ring(12, 12, 9)}M12 7v5l3 2`,
  search: `${ring(11, 11, 7)}M16 16l5 5`,
  theme: `${ring(12, 12, 9)}M12 3v18M12 8l4-4M12 13l7-7M12 18l8.5-8.5`,
  leave: "M10 4H4v16h6M10 12h11M17 8l4 4-4 4",
  add: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6L6 18",
  remove: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  edit: "M4 20l1-5L16 4l4 4L9 19z",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  up: "M12 19V5M6 11l6-6 6 6",
  down: "M12 5v14M6 13l6 6 6-6",
  left: "M15 6l-6 6 6 6",
  right: "M9 6l6 6-6 6",
  good: `${ring(12, 12, 9.5)}M8 12l3 3 5-6`,
  warn: "M12 3l10 18H2zM12 10v4M12 17.5h.01",
  bad: `${ring(12, 12, 9.5)}M12 7v6M12 16.5h.01`,
  info: `${ring(12, 12, 9.5)}M12 11v6M12 7.5h.01`,
};

export const Icon = ({ name }) => h("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": true }, h("path", { d: PATHS[name] }));
