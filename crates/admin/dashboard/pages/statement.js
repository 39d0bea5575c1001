// One statement: its figures, the history of its plans, and a recent slow trace as a waterfall.

import { call } from "../api.js";
import { card, empty, figure, h, heading, show } from "../dom.js";
import * as format from "../format.js";
import { blockButton, planHistory, rulesCard } from "./plans.js";
import { levels } from "./statements.js";

const NODE_COLORS = ["blue", "teal", "amber", "violet"];

export function statement(...key) {
  const [dbid, , queryid] = key;
  const path = key.map(encodeURIComponent).join("/");
  const parts = [h(""), h(".figures"), h(""), h(""), h(""), h("")];
  const blocking = h("span");
  const back = h("a.button", { href: "#/statements" }, "All statements");
  return {
    element: h(".stack", heading("Statement", "Summed over all nodes, without its literals.", blocking, back), parts),
    parent: "statements",
    async load() {
      const [detail, plans] = await Promise.all([call(`statements/${path}`).catch((error) => ({ error })), call(`plans/${path}`)]);
      const [history] = plans.statements;
      // The history outlives a restart, and the statistics do not.
      if (detail.error && !history) throw detail.error;
      return { ...detail, history, rules: plans.rules, unheard: plans.unheard };
    },
    intervalMs: 5000,
    draw({ statement, trace, plan, plan_error, history, rules }) {
      const { query, user, database } = statement ?? history;
      const owner = h("span.muted", `${user ?? "a role"} in ${database ?? "a dropped database"}, query id `, h("code", queryid));
      const contents = [
        card(null, h("pre.text", query), h(".footer", owner, statement && levels(statement))),
        statement && figures(statement),
        rulesCard(rules),
        history && planHistory(history),
        card("A recent slow execution", trace ? waterfall(trace) : empty("None has been traced lately. The setting trace_interval says how often one is.")),
        (plan || plan_error) && card("Plan for its values now", plan ? h(".scroll", h("pre", plan.join("\n"))) : empty(plan_error)),
      ];
      parts.forEach((part, at) => show(part, contents[at]));
      show(blocking, !rules.some((rule) => rule.kind === "block") && blockButton({ dbid, queryid }));
    },
  };
}

function figures({ calls, total_ms, mean_ms, p99_ms, max_ms, wait_ms, rows, retries, errors }) {
  return [
    figure("Calls", format.count(calls), `${format.rate(rows / Math.max(calls, 1))} rows each`),
    figure("Total time", format.duration(total_ms), `mean ${format.duration(mean_ms)}`),
    figure("p99", format.duration(p99_ms), `longest ${format.duration(max_ms)}`),
    figure("Waited", format.duration(wait_ms), "for locks, leaders, tokens"),
    figure("Retries", format.count(retries), "inside the server"),
    figure("Errors", format.count(errors), "sent to clients"),
  ];
}

function waterfall({ at, duration_ms, spans }) {
  const nodes = [...new Set(spans.map((span) => span.node))];
  const color = (span) => (span.name.endsWith("lock wait") ? "red" : NODE_COLORS[nodes.indexOf(span.node) % NODE_COLORS.length]);
  const share = (ms) => `${Math.min((100 * ms) / (duration_ms || 1), 100).toFixed(2)}%`;
  const row = (span) =>
    h(
      ".span",
      { title: span.attributes },
      h(".clip", { style: { paddingLeft: `${span.depth * 12}px` } }, span.name, span.depth > 0 && h("small", span.attributes.replaceAll("shanghai.", ""))),
      h("span.muted", `n${span.node}`),
      h(".track", h(`i.${color(span)}`, { style: { left: share(span.start_ms), width: share(span.duration_ms) } })),
      h("span.number", format.duration(span.duration_ms)),
    );
  const legend = nodes.map((node) => h("span", h(`i.swatch.${color({ node, name: "" })}`), `node ${node}`));
  const footer = h(".footer", h(".legend", legend), h("span.muted", `${format.moment(at)}, trace `, h("code", spans[0].trace_id)));
  return [h(".waterfall", spans.map(row)), footer];
}
