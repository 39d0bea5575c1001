// The edge nodes: when each was last heard, and what it has not delivered yet.

import { call } from "../api.js";
import { badge, card, choice, empty, figure, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";

const SHOWN = 100;
const TONES = { connected: "good", away: "plain", overdue: "warn", removed: "plain" };
const STATES = { "": "All but removed", connected: "Connected", away: "Away", overdue: "Overdue", removed: "Removed" };
const ORDERS = { attention: "Needing attention first", silence_ms: "Longest away first", backlog: "Largest backlog first", copy_age_ms: "Oldest copy first" };

const needsAttention = (edge) => edge.state === "overdue" || edge.needs_upgrade || edge.is_disk_full;
// Connected nodes are all equal, so that their rows keep their places.
const attention = (edge) => (needsAttention(edge) ? Number.MAX_SAFE_INTEGER : edge.state === "connected" ? 0 : edge.silence_ms);

export function sites() {
  const view = { text: "", state: "", order: "attention" };
  const [notice, figures, list] = [h(""), h(".figures"), h("")];
  let edges = [];

  function drawList() {
    const rank = (edge) => (view.order === "attention" ? attention(edge) : (edge[view.order] ?? 0));
    const matches = edges
      .filter((edge) => (view.state ? edge.state === view.state : edge.state !== "removed"))
      .filter((edge) => String(edge.id) === view.text || edge.locality.toLowerCase().includes(view.text))
      .toSorted((a, b) => rank(b) - rank(a) || a.id - b.id);
    const shown = matches.slice(0, SHOWN);
    const none = empty(edges.length > 0 ? "No edge node matches." : "The cluster has no edge nodes.");
    const footer = h(".footer", h("span.muted", `${shown.length} of ${format.count(matches.length)} edge nodes`));
    show(list, card("", shown.length > 0 ? [table(COLUMNS, shown), footer] : none));
  }

  const change = (changes) => Object.assign(view, changes) && drawList();
  const controls = [
    choice("State", STATES, (state) => change({ state })),
    choice("Order", ORDERS, (order) => change({ order })),
    search("Filter by locality or id", (text) => change({ text: text.toLowerCase() })),
  ];
  return {
    element: h(".stack", heading("Sites", "Edge nodes, as of their last contact. Being away is no fault.", controls), notice, figures, list),
    load: () => call("sites"),
    intervalMs: 5000,
    draw(data) {
      edges = data.edges;
      const listed = edges.filter((edge) => edge.state !== "removed");
      const count = (state) => format.count(listed.filter((edge) => edge.state === state).length);
      show(notice, data.is_stale && h(".notice.warn", "The list cannot be read now. This is what this node last knew."));
      show(figures, [
        figure("Connected", count("connected"), `of ${format.count(listed.length)} edge nodes`),
        figure("Away", count("away"), "within edge_away_max"),
        figure("Overdue", count("overdue"), "away for longer"),
        figure("Backlog", format.count(listed.reduce((sum, edge) => sum + edge.backlog, 0)), "transactions, as last reported"),
      ]);
      drawList();
    },
  };
}

const state = (edge) => [
  badge(edge.state, TONES[edge.state]),
  edge.needs_upgrade && badge("needs an upgrade", "warn"),
  edge.is_disk_full && badge("disk full", "bad"),
];
const COLUMNS = [
  { title: "Node", kind: "number", cell: (edge) => edge.id },
  { title: "Locality", kind: "wide", cell: (edge) => edge.locality },
  { title: "State", kind: "tight", cell: state },
  { title: "Last contact", kind: "number", cell: (edge) => [`${format.duration(edge.silence_ms)} ago`, h("small.line", format.moment(edge.at))] },
  { title: "Backlog", kind: "number", cell: (edge) => format.count(edge.backlog) },
  { title: "Age of its copy", kind: "number", cell: (edge) => [format.duration(edge.copy_age_ms), edge.tables_missing > 0 && h("small.line", `${edge.tables_missing} missing tables`)] },
  { title: "Gateway", kind: "number.minor", cell: (edge) => edge.gateway },
  { title: "Release", kind: "tight.minor", cell: (edge) => edge.release },
];
