// The size and use of each table and index.

import { call } from "../api.js";
import { badge, card, choice, empty, figure, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";

const ORDERS = { size: "Largest first", reads: "Most read first", writes: "Most written first", unused_indexes: "Unused indexes first" };

export function tables() {
  const view = { name: "", order: "size" };
  const [figures, list, since] = [h(".figures"), h(""), h("p.muted")];
  const change = (changes) => Object.assign(view, changes) && dispatchEvent(new Event("outdated"));
  const controls = [choice("Order", ORDERS, (order) => change({ order })), search("Filter by name", (name) => change({ name }))];
  return {
    element: h(".stack", heading("Tables", "Sizes are estimates for one replica, with old versions.", controls), figures, list, since),
    load: () => call(`tables?${new URLSearchParams(view)}`),
    intervalMs: 5000,
    draw(data) {
      const unused = data.unheard.length > 0 ? null : data.unused_indexes;
      show(figures, [
        figure("Tables", format.count(data.count), "in all databases"),
        figure("Size", format.estimatedBytes(data.size_bytes), "with indexes"),
        figure("Unused indexes", format.count(unused), "not scanned, and no constraint needs them"),
      ]);
      const rows = data.tables.flatMap((one) => [one, ...one.indexes]);
      const footer = h(".footer", h("span.muted", `${data.tables.length} of ${format.count(data.count)} tables`));
      show(list, card("", rows.length > 0 ? table(columns(), rows, (row) => (row.indexes ? "" : "index")) : empty("No table matches."), footer));
    },
    drawHealth({ nodes }) {
      const started = Math.max(...nodes.map((node) => node.started ?? 0));
      show(since, started > 0 && `Each node counts from its start, or from pg_stat_reset(). The last node started on ${format.moment(started)}.`);
    },
  };
}

function columns() {
  const counter = (title, key, kind = "number") => ({ title, kind, cell: (row) => key in row && format.count(row[key]) });
  return [
    { title: "Table or index", kind: "wide", cell: (row) => [row.name, " ", row.is_unused && badge("unused", "warn")] },
    { title: "Size", kind: "number", cell: (row) => format.estimatedBytes(row.size_bytes) },
    counter("Rows", "rows", "number.minor"),
    counter("Scans", "scans", "number.minor"),
    counter("Full scans", "full_scans", "number.minor"),
    counter("Rows read", "rows_read"),
    counter("Rows written", "rows_written"),
  ];
}
