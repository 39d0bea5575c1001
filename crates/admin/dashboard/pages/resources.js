// What each role and database uses, beside its limits.

import { call } from "../api.js";
import { badge, card, empty, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";

const SHOWN = 100;
const keyOf = (group) => `${group.kind} ${group.name}`;

export function resources() {
  const [roles, databases] = [h(""), h("")];
  let [groups, filter, loadedAt] = [[], "", 0];

  function drawLists() {
    const list = (title, kind) => {
      const matches = groups.filter((group) => group.kind === kind && group.name.toLowerCase().includes(filter));
      const shown = matches.toSorted((a, b) => b.cpu_seconds - a.cpu_seconds).slice(0, SHOWN);
      const footer = matches.length > SHOWN && h(".footer", h("span.muted", `${SHOWN} of ${format.count(matches.length)}`));
      return card(title, shown.length > 0 ? table(COLUMNS, shown) : empty(`No ${kind} matches.`), footer);
    };
    show(roles, list("Roles", "role"));
    show(databases, list("Databases", "database"));
  }

  const control = search("Filter by name", (text) => {
    filter = text.toLowerCase();
    drawLists();
  });
  const note = h("p.muted", "Times and refusals count from each node's start. A superuser sets limits with ALTER ROLE or ALTER DATABASE.");
  return {
    element: h(".stack", heading("Resources", "Use on all nodes together. A statement counts for its login role and for its database.", control), roles, databases, note),
    load: () => call("resources"),
    intervalMs: 3000,
    draw(data) {
      const [before, seconds] = [new Map(groups.map((group) => [keyOf(group), group.cpu_seconds])), (performance.now() - loadedAt) / 1000];
      const cores = (group) => (before.has(keyOf(group)) ? Math.max(0, group.cpu_seconds - before.get(keyOf(group))) / seconds : null);
      groups = data.groups.map((group) => ({ ...group, cores: cores(group) }));
      loadedAt = performance.now();
      drawLists();
    },
  };
}

const limited = (used, limit, describe) => [used, limit !== null && h("small.line", describe(limit))];
const isFull = (group) => group.disk_limit !== null && group.disk_bytes >= group.disk_limit;
const name = (group) => [
  group.name,
  " ",
  group.sessions_held_back > 0 && badge(`${format.count(group.sessions_held_back)} held back`, "warn"),
  isFull(group) && badge("disk limit reached", "bad"),
];
const COLUMNS = [
  { title: "Name", kind: "wide", cell: name },
  { title: "Cores now", kind: "number", cell: (group) => limited(group.cores?.toFixed(2) ?? format.count(null), group.cpu_weight, (weight) => `weight ${weight}`) },
  { title: "Processor time", kind: "number", cell: (group) => format.duration(1000 * group.cpu_seconds) },
  { title: "Held back", kind: "number.minor", cell: (group) => format.duration(1000 * group.held_back_seconds) },
  { title: "Memory", kind: "number", cell: (group) => limited(format.bytes(group.memory_bytes), group.query_memory_share, (share) => `share ${share}%`) },
  { title: "Spill files", kind: "number.minor", cell: (group) => limited(format.bytes(group.spill_bytes), group.spill_share, (share) => `share ${share}%`) },
  { title: "Disk", kind: "number", cell: (group) => limited(format.bytes(group.disk_bytes), group.disk_limit, (limit) => `of ${format.bytes(limit)}`) },
  { title: "Refusals", kind: "number", cell: (group) => format.count(group.refusals) },
];
