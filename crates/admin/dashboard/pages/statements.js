// The statements that have taken the most time, over all nodes.

import { call } from "../api.js";
import { badge, bar, card, choice, empty, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";
import { regressions, rulesCard } from "./plans.js";

const FETCHED = 500;
const SHOWN = 100;
const ORDERS = { total_ms: "By total time", p99_ms: "By p99", calls: "By calls", wait_ms: "By time waited", errors: "By errors" };
const LEVEL_TONES = { strong: "blue", causal: "teal", eventual: "amber" };

/** The consistency levels at which a statement was served. */
export function levels(statement) {
  const served = Object.entries(LEVEL_TONES).filter(([level]) => statement[`served_${level}`] > 0);
  const share = (level) => (served.length > 1 ? ` ${format.percent(statement[`served_${level}`] / statement.calls)}` : "");
  return served.map(([level, tone]) => badge(level + share(level), tone));
}

/** The same in the room of one badge. */
function levelsInBrief(statement) {
  const badges = levels(statement);
  if (badges.length <= 1) return badges;
  const part = ([level, tone]) => h(`i.${tone}`, { style: { flexGrow: statement[`served_${level}`] / statement.calls } });
  const title = badges.map((one) => one.textContent).join(", ");
  return h("span.bar.stacked", { title }, Object.entries(LEVEL_TONES).map(part));
}

/** The address may name a query id to filter by. */
export function statements(queryid = "") {
  const view = { text: queryid, order: "total_ms" };
  const [slower, rules, list] = [h(""), h(""), h("")];
  let data = null;

  function draw(newest) {
    data = newest;
    show(slower, regressions(data.plans.statements));
    show(rules, rulesCard(data.plans.rules));
    const matches = (statement) => statement.queryid === view.text || statement.query.toLowerCase().includes(view.text.toLowerCase());
    const rows = data.statements.filter(matches).toSorted((a, b) => b[view.order] - a[view.order]).slice(0, SHOWN);
    const footer = h(".footer", h("span.muted", `${rows.length} of ${format.count(data.count)} statements since ${format.moment(data.since)}`));
    show(list, card(null, rows.length > 0 ? [table(columns(data), rows), footer] : empty("No statement matches.")));
  }

  const change = (changes) => Object.assign(view, changes) && data && draw(data);
  const controls = [choice("Order", ORDERS, (order) => change({ order })), search("Filter by text", (text) => change({ text }))];
  controls[1].value = queryid;
  return {
    element: h(".stack", heading("Statements", "What the cluster spends its time on. Open one for its plans and a trace.", controls), slower, rules, list),
    async load() {
      const [heaviest, plans] = await Promise.all([call(`statements?limit=${FETCHED}`), call("plans")]);
      return { ...heaviest, plans };
    },
    intervalMs: 4000,
    draw,
  };
}

function columns({ total_ms }) {
  const link = ({ dbid, userid, queryid, query }) => h("a.query", { href: `#/statement/${dbid}/${userid}/${queryid}` }, query);
  const flagged = (count, tone) => (count > 0 ? badge(format.count(count), tone) : h("span.muted", "0"));
  return [
    { title: "Statement", kind: "wide", cell: link },
    { title: "Total time", kind: "number", cell: (row) => h("span.meter.right", format.duration(row.total_ms), bar(row.total_ms / total_ms)) },
    { title: "Calls", kind: "number", cell: (row) => format.count(row.calls) },
    { title: "Mean", kind: "number.minor", cell: (row) => format.duration(row.mean_ms) },
    { title: "p99", kind: "number", cell: (row) => format.duration(row.p99_ms) },
    { title: "Waited", kind: "number.minor", cell: (row) => format.duration(row.wait_ms) },
    { title: "Retries", kind: "number.minor", cell: (row) => flagged(row.retries, "warn") },
    { title: "Errors", kind: "number.minor", cell: (row) => flagged(row.errors, "bad") },
    { title: "Served", kind: "tight.minor", cell: levelsInBrief },
  ];
}
