// A grid of ranges by nodes, a page at a time.

import { call } from "../api.js";
import { badge, bar, card, choice, empty, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";

const PAGE_ROWS = 50;
const ROLES = ["leader", "follower", "nonvoter", "learner", "missing"];
const ORDERS = {
  key: () => 0,
  load: (a, b) => b.requests_per_second - a.requests_per_second,
  size: (a, b) => b.size_bytes - a.size_bytes,
};

const hasProblem = (range) => !range.has_quorum || range.replicas.includes("missing") || !range.replicas.includes("leader");

export function ranges(subset) {
  const view = { table: "", order: "key", onlyProblems: subset === "problems", page: 0 };
  const grid = h("");
  let data = null;

  function change(changes) {
    Object.assign(view, { page: 0 }, changes);
    if ("table" in changes) dispatchEvent(new Event("outdated"));
    else if (data) draw(data);
  }

  function draw(newest) {
    data = newest;
    const rows = data.ranges.filter((range) => !view.onlyProblems || hasProblem(range)).toSorted(ORDERS[view.order]);
    view.page = Math.max(0, Math.min(view.page, Math.ceil(rows.length / PAGE_ROWS) - 1));
    const first = view.page * PAGE_ROWS;
    const shown = rows.slice(first, first + PAGE_ROWS);
    const turn = (label, by, isOff) => h("button", { disabled: isOff, onclick: () => change({ page: view.page + by }) }, label);
    const footer = h(
      ".footer",
      h(".legend", ROLES.map((role) => h("span", h(`i.replica.${role}`), role))),
      h("span.muted", `${first + 1} to ${first + shown.length} of ${format.count(rows.length)} ranges`),
      rows.length > PAGE_ROWS && [turn("Previous", -1, first === 0), turn("Next", 1, first + PAGE_ROWS >= rows.length)],
    );
    show(grid, card(null, rows.length > 0 ? [footer, table(columns(data), shown)] : empty("No range matches.")));
  }

  const problems = h("input", {
    type: "checkbox",
    checked: view.onlyProblems,
    onchange: (event) => change({ onlyProblems: event.target.checked }),
  });
  const controls = [
    h("label", problems, "Problems only"),
    choice("Order", { key: "By key", load: "Busiest first", size: "Largest first" }, (order) => change({ order })),
    search("Filter by table", (table) => change({ table })),
  ];
  return {
    element: h(".stack", heading("Ranges", "Where each range has its replicas, and how large and busy it is.", controls), grid),
    load: () => call(`ranges?table=${encodeURIComponent(view.table)}`),
    intervalMs: 3000,
    draw,
  };
}

function columns({ nodes, ranges }) {
  const most = (key) => ranges.reduce((max, range) => Math.max(max, range[key] ?? 0), 0);
  const meter = (key, text) => {
    const max = most(key);
    return (range) => h("span.meter.right", text(range[key]), bar(range[key] / max));
  };
  const replica = (node, at) => ({
    title: `n${node}`,
    kind: "cell",
    cell: ({ replicas }) => replicas[at] && h(`i.replica.${replicas[at]}`, { role: "img", title: `${replicas[at]} on node ${node}` }),
  });
  const contents = (range) => {
    if (!range.tables) return h("span.muted", "no replica answers");
    const more = range.table_count - range.tables.length;
    const names = range.tables.join(", ") || (range.id === 1 ? "system" : "no table");
    const keys = `${range.start_key || "start"} … ${range.end_key || "end"}`;
    return [h(".clip", names, more > 0 && ` and ${more} more`), h("code.clip.muted", { title: keys }, keys)];
  };
  return [
    { title: "Range", kind: "tight", cell: (range) => [h("strong", range.id), " ", !range.has_quorum && badge("no quorum", "bad")] },
    ...nodes.map(replica),
    { title: "Tables and keys", kind: "wide", cell: contents },
    { title: "Size", kind: "number", cell: meter("size_bytes", format.estimatedBytes) },
    { title: "Leader's requests/s", kind: "number", cell: meter("requests_per_second", format.rate) },
  ];
}
