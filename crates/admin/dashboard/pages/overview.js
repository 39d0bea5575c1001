// Health and its causes, recent activity, and the nodes by locality.

import { chart } from "../chart.js";
import { badge, bar, card, figure, h, show, table } from "../dom.js";
import * as format from "../format.js";
import { historyCharts, line } from "../history.js";
import { backupFigure } from "./jobs.js";

export const STATUS_TONES = { healthy: "good", degraded: "warn", unavailable: "bad" };
const STATE_TONES = { live: "good", joining: "warn", draining: "warn", suspect: "warn", decommissioned: "plain" };
const SUMMARIES = {
  healthy: "Every node answers, and every range has a leader and all its replicas.",
  degraded: "Every range has a quorum, but something needs attention.",
  unavailable: "From this node, some data cannot be read or written at strong consistency.",
};

export function overview() {
  const charts = {
    "Statements per second": chart([line("strong", "blue"), line("causal", "teal"), line("eventual", "amber")], format.rate),
    "Statement latency": chart([line("p50_ms", "blue", "p50"), line("p99_ms", "violet", "p99")], format.duration, true),
    "Errors per second": chart([line("errors", "red")], format.rate),
  };
  const [verdict, figures, nodes] = [h(""), h(".figures"), h("")];
  const history = historyCharts("Activity", charts);
  let [health, latest] = [null, () => undefined];
  return {
    element: h(".stack", verdict, figures, history.element, nodes),
    load: history.load,
    intervalMs: 2500,
    draw(data) {
      latest = data.latest;
      history.draw(data);
      if (health) show(figures, keyFigures(health, latest));
    },
    drawHealth(newest) {
      health = newest;
      show(verdict, verdictOf(health));
      show(figures, keyFigures(health, latest));
      show(nodes, health.nodes.length > 0 && card("Nodes", nodeTable(health)));
    },
    close: history.close,
  };
}

function verdictOf({ status, causes, warnings, edge }) {
  const cause = ({ status, message, advice, ranges, kind }) => {
    const page = kind === "open_conflicts" ? "#/conflicts" : kind.startsWith("backup_") && "#/jobs";
    const link = page || (ranges.length > 0 && "#/ranges/problems");
    return h(`li.${STATUS_TONES[status]}`, h(link ? "a" : "strong", { href: link }, format.sentence(message)), h("span", advice));
  };
  const warning = ({ message, advice, kind }) => {
    const link = !edge && kind.startsWith("edge_") && "#/sites";
    return h("li.warn", h(link ? "a" : "strong", { href: link }, format.sentence(message)), h("span", advice));
  };
  return h(
    `section.card.verdict.${STATUS_TONES[status]}`,
    h("h1", `${edge ? "This edge node" : "The cluster"} is ${status}`),
    h("p", edge ? linkOf(edge) : SUMMARIES[status]),
    causes.length > 0 && h("ul.causes", causes.map(cause)),
    warnings.length > 0 && h("ul.causes", warnings.map(warning)),
  );
}

function linkOf({ gateway, copy_age_ms }) {
  const link = gateway === null ? "It has no gateway" : `Its gateway is node ${gateway}`;
  return copy_age_ms === null ? `${link}.` : `${link}, and its copy is ${format.duration(copy_age_ms)} old.`;
}

function keyFigures(health, last) {
  const sum = (key) => health.nodes.reduce((total, node) => total + (node[key] ?? 0), 0);
  const throughput = last("strong") === undefined ? null : last("strong") + last("causal") + last("eventual");
  const lags = health.nodes.map((node) => node.lag_ms).filter((lag) => lag !== null);
  const statements = figure("Statements", format.rate(throughput), `per second, ${format.count(sum("sessions"))} sessions`);
  const latency = figure("p99 latency", format.duration(last("p99_ms")), `p50 ${format.duration(last("p50_ms"))}`);
  if (health.edge) {
    const copy = figure("Age of the copy", format.duration(health.edge.copy_age_ms), `${health.edge.tables_missing} missing tables`);
    return [statements, latency, copy, figure("Backlog", format.count(sum("provisional_writes")), "provisional transactions")];
  }
  return [
    figure("Nodes", `${health.nodes.length - health.unheard.length} of ${health.nodes.length}`, "are answering"),
    figure("Ranges", format.count(health.ranges), `${format.count(sum("leaders"))} with a leader`),
    statements,
    latency,
    figure("Staleness", format.duration(lags.length > 0 ? Math.max(...lags) : null), "of the slowest replica"),
    figure("Open conflicts", format.count(health.open_conflicts), `${format.count(sum("provisional_writes"))} provisional writes`),
    backupFigure(health.backup_age_ms),
  ];
}

function nodeTable({ nodes, seen_by, causes }) {
  const has = (node, ...kinds) => causes.some((cause) => cause.node === node.id && kinds.includes(cause.kind));
  const disk = (node) => {
    if (!node.disk) return format.bytes(null);
    const share = node.disk.used_bytes / (node.disk.used_bytes + node.disk.available_bytes);
    const tone = has(node, "disk_full", "disk_filling") ? "bad" : "accent";
    return h("span.meter", bar(share, tone), `${format.bytes(node.disk.available_bytes)} free`);
  };
  const state = (node) => [badge(node.state, STATE_TONES[node.state] ?? "bad"), has(node, "probe_failing") && badge("slow", "warn")];
  const phi = (node) => (node.phi > 99 ? "> 99" : (node.phi?.toFixed(1) ?? format.count(null)));
  const lag = (node) => (has(node, "lag") ? badge(format.duration(node.lag_ms), "warn") : format.duration(node.lag_ms));
  const columns = [
    { title: "Locality", kind: "minor", cell: (node) => node.locality || h("span.muted", "none") },
    { title: "Node", kind: "tight", cell: (node) => [h("a.link", { href: `#/node/${node.id}` }, node.id), node.id === seen_by && h("span.muted", " this one")] },
    { title: "State", kind: "tight", cell: state },
    { title: "SQL address", kind: "minor", cell: (node) => h("code", node.sql_address) },
    { title: "Phi", kind: "number", cell: phi },
    { title: "Lag", kind: "number", cell: lag },
    { title: "Leaders", kind: "number", cell: (node) => `${format.count(node.leaders)} / ${format.count(node.replicas)}` },
    { title: "Sessions", kind: "number.minor", cell: (node) => format.count(node.sessions) },
    { title: "Disk", cell: disk },
    { title: "Started", kind: "number.minor", cell: (node) => format.moment(node.started) },
  ];
  return table(columns, nodes.toSorted((a, b) => a.locality.localeCompare(b.locality) || a.id - b.id));
}
