// The jobs that run, the last ones that have ended, the lag of slots and subscriptions, and what background work waits for.

import { act, call } from "../api.js";
import { badge, bar, card, empty, figure, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";

const SHOWN = 100;
const TONES = { succeeded: "good", running: "blue", failed: "bad", cancelling: "warn" };
const FEED_TONES = { reserved: "good", streaming: "good", starting: "blue", unreserved: "warn", lost: "bad", failing: "bad" };
const millis = (micros) => (micros === null ? null : micros / 1000);

export function jobs() {
  const [figures, waiting, feeding, active, ended] = [h(".figures"), h(""), h(""), h(""), h("")];

  function draw({ jobs, feeds, backup_age_ms, backup_destination }) {
    // A row must not move away under a pointer that is about to click.
    if (document.querySelector(".actions button:hover:not(:focus)")) return;
    const [running, done] = [jobs.filter((job) => job.finished === null), jobs.filter((job) => job.finished !== null)];
    show(
      figures,
      backupFigure(backup_age_ms),
      figure("Continuous backups", backup_destination ? "On" : "Off", backup_destination || "set backup_destination"),
      figure("Failed jobs", format.count(done.filter((job) => job.status === "failed").length), `of the last ${format.count(done.length)}`),
    );
    show(feeding, feeds.length > 0 && card("Change feeds", table(FEED_COLUMNS, feeds)));
    show(active, running.length > 0 && card("Running", table([...COLUMNS, ...WHILE_RUNNING], running)));
    show(ended, card("Ended", done.length > 0 ? table([...COLUMNS, ...AFTERWARDS], done.slice(0, SHOWN)) : empty("No job has ended yet.")));
  }

  return {
    element: h(".stack", heading("Jobs", "Backups, restores, index builds and change feeds of the whole cluster."), figures, feeding, active, waiting, ended),
    load: () => call("jobs"),
    draw,
    drawHealth: ({ services }) => show(waiting, services.length > 0 && card("Background services", table(SERVICE_COLUMNS, services))),
  };
}

export function backupFigure(ageMs) {
  return ageMs === null ? figure("Last backup", "None", "none was taken") : figure("Last backup", format.duration(ageMs), "ago");
}

const SERVICE_COLUMNS = [
  { title: "Service", kind: "tight", cell: (own) => [own.service, own.subject && h("small.line", own.subject)] },
  { title: "Node", kind: "number.minor", cell: (own) => own.node },
  { title: "Status", kind: "tight", cell: (own) => (own.is_stalled ? badge("stalled", "bad") : badge(own.blocker ? "waiting" : "working", "blue")) },
  { title: "Blocked by", kind: "wide", cell: (own) => own.blocker },
  { title: "Oldest work", kind: "number", cell: (own) => format.duration(own.age_ms) },
];
const FEED_COLUMNS = [
  { title: "Name", kind: "wide", cell: (feed) => feed.name },
  { title: "Kind", kind: "tight.minor", cell: (feed) => feed.kind },
  { title: "Database", kind: "tight.minor", cell: (feed) => feed.database },
  { title: "Status", kind: "tight", cell: (feed) => badge(feed.status, FEED_TONES[feed.status]) },
  { title: "Connected", kind: "tight.minor", cell: (feed) => (feed.is_active ? "yes" : "no") },
  { title: "Lag", kind: "number", cell: (feed) => feed.lag_ms !== null && format.duration(feed.lag_ms) },
];
const COLUMNS = [
  { title: "Job", kind: "number", cell: (job) => job.id },
  { title: "Kind", kind: "tight.minor", cell: (job) => job.kind },
  { title: "Status", kind: "tight", cell: (job) => badge(job.status, TONES[job.status]) },
  { title: "What", kind: "wide", cell: (job) => [job.description, job.error && h("small.line", job.error), job.warning && h("small.line", job.warning)] },
  { title: "Node", kind: "number.minor", cell: (job) => job.node },
  { title: "Size", kind: "number.minor", cell: (job) => format.bytes(job.bytes) },
  { title: "Started", kind: "number.minor", cell: (job) => format.moment(millis(job.created)) },
];
const WHILE_RUNNING = [
  { title: "Progress", cell: (job) => h("span.meter", bar(job.progress), format.percent(job.progress)) },
  { title: "", kind: "actions", cell: cancelButton },
];
const AFTERWARDS = [{ title: "Took", kind: "number", cell: (job) => format.duration(millis(Math.max(job.finished - job.created, 0))) }];

function cancelButton({ id, status }) {
  const cancel = () => confirm(`Cancel job ${id}?`) && act(`Job ${id} is being cancelled.`, `jobs/${id}/cancel`, "POST");
  return status !== "cancelling" && h("button.danger", { onclick: cancel }, "Cancel");
}
