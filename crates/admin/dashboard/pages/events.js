// The timeline of what this node has seen and heard of.

import { call } from "../api.js";
import { badge, card, choice, empty, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";

const SHOWN = 200;
const KINDS = {
  "": "All but logins",
  node: "Nodes",
  leader: "Leaders",
  split: "Splits",
  conflict: "Conflicts",
  repair: "Repairs",
  job: "Failed jobs",
  plan: "Plans, pins and blocks",
  backup: "Backups and restores",
  setting: "Settings",
  ddl: "Schema changes",
  role: "Roles",
  privilege: "Privileges",
  failed_login: "Failed logins",
  login: "Logins",
};
const TONES = { node: "violet", split: "teal", conflict: "amber", setting: "blue", role: "blue", privilege: "blue", failed_login: "red", repair: "red", job: "red", plan: "amber" };
const COLUMNS = [
  { title: "Time", kind: "tight", cell: (event) => [h("span.muted", `${format.day(event.at)} `), format.clock(event.at)] },
  { title: "Kind", kind: "tight", cell: (event) => badge(event.kind.replace("_", " "), TONES[event.kind]) },
  { title: "Event", kind: "wide", cell: (event) => [event.table && `${event.table}: `, event.description] },
  { title: "Seen by", kind: "tight.minor", cell: (event) => `node ${event.seen_by}` },
];

export function events() {
  const list = h("");
  let [data, kind] = [null, ""];

  function draw(newest) {
    data = newest;
    const rows = data.events.filter((event) => (kind ? event.kind === kind : event.kind !== "login")).toSorted((a, b) => b.at - a.at);
    show(list, card(null, rows.length > 0 ? table(COLUMNS, rows.slice(0, SHOWN)) : empty("Nothing has happened since this node started.")));
  }

  const controls = choice("Kind", KINDS, (chosen) => {
    kind = chosen;
    if (data) draw(data);
  });
  return {
    element: h(".stack", heading("Events", "What this node has seen or been told since it started, the newest first.", controls), list),
    load: () => call("events"),
    draw,
  };
}
