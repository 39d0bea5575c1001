// The round trips between nodes: now for all pairs, and over time for one.

import { call } from "../api.js";
import { chart } from "../chart.js";
import { badge, card, empty, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";
import { historyCharts, line } from "../history.js";

/** A round trip is marked if it takes this much longer than twice the shortest recent one. */
const SLOW_MS = 20;

export function network(...pair) {
  const [from, to] = pair.map(Number);
  const history = to ? historyCharts(`From node ${from} to node ${to}`, { "Round trip": chart([line(`round_trip_ms_${to}`, "blue", "mean")], format.duration) }, from) : null;
  const matrix = h("");
  const description = "How long heartbeats take, there and back. The shortest shows the distance, and the mean also shows load.";
  return {
    element: h(".stack", heading("Network", description), matrix, history?.element),
    async load() {
      const [now, past] = await Promise.all([call("network"), history?.load()]);
      return { ...now, past };
    },
    draw({ nodes, past }) {
      history?.draw(past);
      const footer = h(".footer", h("span.muted", "Select a round trip to see its history."));
      show(matrix, card("Round trips", nodes.length > 1 ? [table(columns(nodes), nodes), footer] : empty("The cluster has one node.")));
    },
    close: history?.close,
  };
}

function columns(nodes) {
  const name = (node) => [h("a.link", { href: `#/node/${node.id}` }, `Node ${node.id}`), h("small.line", node.locality)];
  const link = (from, to) => from !== to && h("a.trip", { href: `#/network/${from.id}/${to.id}` }, roundTrip(from, to));
  return [{ title: "From", kind: "tight", cell: name }, ...nodes.map((to) => ({ title: `To node ${to.id}`, kind: "cell", cell: (from) => link(from, to) }))];
}

function roundTrip(from, to) {
  if (!from.round_trips) return badge("unknown");
  const trip = from.round_trips.find((one) => one.to === to.id);
  if (!trip) return badge("no answer", "bad");
  return [badge(format.duration(trip.mean_ms), trip.mean_ms > 2 * trip.min_ms + SLOW_MS ? "warn" : "good"), h("small.line", `shortest ${format.duration(trip.min_ms)}`)];
}
