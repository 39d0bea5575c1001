// Which indexes to create, change or drop in one database.

import { call } from "../api.js";
import { badge, card, choice, empty, figure, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";

// Each load plans the whole workload again.
const INTERVAL_MS = 600_000;
const LINKS_MAX = 5;
const KINDS = {
  missing: ["Missing", "blue"],
  foreign_key: ["Foreign key", "teal"],
  hot_key: ["Hot key", "warn"],
  redundant: ["Redundant", "amber"],
  unused: ["Unused", "amber"],
};

export function advice(database) {
  const [databases, warnings, figures, list] = [h("span"), h(".stack"), h(".figures"), h("", card("", empty("Analyzing the workload…")))];
  const refresh = h("button", { type: "button", onclick: () => dispatchEvent(new Event("outdated")) }, "Refresh");
  const description = "What the recorded statements would gain from other indexes. All figures are estimates, and nothing changes by itself.";
  return {
    element: h(".stack", heading("Index advice", description, databases, refresh), figures, warnings, list),
    load: () => call(database ? `advice?${new URLSearchParams({ database: decodeURIComponent(database) })}` : "advice"),
    intervalMs: INTERVAL_MS,
    draw(data) {
      const open = (name) => (location.hash = `#/advice/${encodeURIComponent(name)}`);
      const select = choice("Database", Object.fromEntries(data.databases.map((name) => [name, name])), open);
      select.value = data.database;
      databases.replaceChildren(select);
      const of = (...kinds) => data.advice.filter((row) => kinds.includes(row.kind));
      show(figures, [
        figure("To create", format.count(of("missing", "foreign_key").length), "for statements and foreign keys"),
        figure("To drop", format.count(of("redundant", "unused").length), "redundant or unused"),
        figure("To shard", format.count(of("hot_key").length), "keys that send all inserts to one range"),
      ]);
      show(warnings, data.warnings.map((text) => h(".notice.warn", format.sentence(text))));
      warnings.hidden = data.warnings.length === 0;
      show(list, card("", data.advice.length > 0 ? table(columns(), data.advice) : empty(`There is no advice for ${data.database}.`)));
    },
  };
}

function columns() {
  const link = (id, at) => [" ", h("a", { href: `#/statements/${id}`, title: `Query id ${id}` }, `Statement ${at + 1}`)];
  const advised = (row) => [
    h("code", `${row.statement};`),
    h("p.muted", row.reason, row.unused_since && ` Counted since ${format.moment(row.unused_since)}.`, row.queryids.slice(0, LINKS_MAX).map(link)),
  ];
  const known = (key, shown) => (row) => row[key] !== null && shown(row[key]);
  return [
    { title: "Kind", kind: "tight", cell: (row) => badge(...KINDS[row.kind]) },
    { title: "Advice", kind: "wide", cell: advised },
    { title: "Time saved", kind: "number", cell: known("gain_ms", format.duration) },
    { title: "Cost to writes", kind: "number.minor", cell: known("write_cost_ms", format.duration) },
    { title: "Size", kind: "number.minor", cell: known("size_bytes", format.bytes) },
  ];
}
