// Provisional writes that wait for their tables, and the conflicts that they have met.

import { act, call } from "../api.js";
import { badge, card, empty, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";

const CHOICES = {
  ours: ["Keep the provisional write", "The row becomes what the provisional write made it."],
  theirs: ["Keep the committed row", "The row becomes what the table had when the two met."],
  merged: ["Merge", "The provisional write's changes are made to the current row, column by column."],
  table: ["Leave as it is", "The row stays as it is now."],
};
const OUTCOMES = { ours: "provisional write kept", theirs: "committed row kept", table: "left as it was" };

export function conflicts() {
  const parts = [h(".stack"), h(""), h("")];
  const description = "Writes that a node accepted without a quorum, and where they met other changes.";
  return {
    element: h(".stack", heading("Conflicts", description), parts),
    load: () => call("conflicts"),
    draw({ conflicts, open_count, pending, error }) {
      const open = conflicts.filter((conflict) => conflict.is_open);
      const closed = conflicts.filter((conflict) => !conflict.is_open);
      const none = error ? h(".notice.bad", `Conflicts cannot be read: ${error}.`) : card("Open conflicts", empty("No conflict is open."));
      const more = open_count > open.length && empty(`${format.count(open_count - open.length)} older ones are open too.`);
      show(parts[0], open.length > 0 ? open.map(openConflict) : none, more);
      show(parts[1], card("Pending provisional writes", pending.length > 0 ? table(PENDING, pending) : empty("Every write is in its table.")));
      show(parts[2], closed.length > 0 && card("Resolved lately", table(RESOLVED, closed)));
    },
  };
}

function origin({ node, locality }) {
  return locality ? `node ${node} (${locality})` : `node ${node}`;
}

function openConflict(conflict) {
  const button = ([choice, [label, title]]) => {
    const onclick = () => act(`Resolved conflict ${conflict.id}.`, "conflicts/resolve", "POST", { id: conflict.id, choice });
    return h("button", { title, "data-choice": choice, onclick }, label);
  };
  return h(
    "section.card.conflict",
    h("h2", conflict.table, " ", badge("open", "warn")),
    h("p.muted", h("code", conflict.key), `, written ${format.moment(conflict.at)} on ${origin(conflict)}, strategy ${conflict.strategy}`, conflict.reason && `: ${conflict.reason}`),
    sides(conflict),
    h(".footer", h("span.muted", "Conflict ", h("code", conflict.id)), Object.entries(CHOICES).map(button)),
  );
}

function sides(conflict) {
  const rows = conflict.columns.length > 0 ? conflict.columns : [{ ...conflict, name: "row" }];
  const side = (title, key) => ({
    title,
    kind: "side",
    cell(row) {
      const value = conflict[key] === null ? h("em", "no row") : (row[key] ?? h("em", "NULL"));
      return h(row[key] === row.before ? "code" : "code.changed", value);
    },
  });
  const name = { title: "Column", kind: "tight", cell: (row) => row.name };
  return table([name, side("Before", "before"), side("Provisional write (ours)", "ours"), side("Committed (theirs)", "theirs")], rows);
}

const WRITTEN = { title: "Written", kind: "tight", cell: (row) => format.moment(row.at) };
const TABLE = { title: "Table", cell: (row) => row.table };
const KEY = { title: "Row", kind: "wide", cell: (row) => h("code.clip", row.key) };
const PENDING = [
  WRITTEN,
  { title: "Node", kind: "number", cell: (write) => write.node },
  TABLE,
  KEY,
  { title: "Change", kind: "tight", cell: (write) => badge(write.deletes ? "delete" : "write") },
];
const RESOLVED = [
  WRITTEN,
  { title: "On", kind: "tight.minor", cell: origin },
  TABLE,
  KEY,
  { title: "Strategy", kind: "tight.minor", cell: (conflict) => conflict.strategy },
  { title: "Outcome", kind: "tight", cell: ({ outcome }) => badge(OUTCOMES[outcome] ?? outcome, outcome === "refused" ? "bad" : "plain") },
];
