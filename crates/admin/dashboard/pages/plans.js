// Parts of the pages of statements: regressions, the history of plans, pins and blocks.

import { act } from "../api.js";
import { badge, card, h, table } from "../dom.js";
import * as format from "../format.js";

const path = ({ dbid, queryid }) => [dbid, queryid].map(encodeURIComponent).join("/");
const pair = ({ plans, regression }) => regression.map((id) => plans.find((plan) => plan.plan_id === id));
const slowdown = (slow, old) => `${format.rate(slow.recent_ms / Math.max(old.recent_ms, 0.001))} times slower`;

/** The statements whose plan was replaced by a slower one. */
export function regressions(statements) {
  const link = ({ dbid, userid, queryid, query }) => h("a.query", { href: `#/statement/${dbid}/${userid}/${queryid}` }, query);
  const columns = [
    { title: "Statement", kind: "wide", cell: link },
    { title: "Before", kind: "number", cell: (own) => format.duration(pair(own)[1].recent_ms) },
    { title: "Now", kind: "number", cell: (own) => format.duration(pair(own)[0].recent_ms) },
    { title: "Since", kind: "number.minor", cell: (own) => format.moment(pair(own)[1].last_used) },
    { title: "", kind: "tight.minor", cell: (own) => badge(slowdown(...pair(own)), "bad") },
  ];
  return statements.length > 0 && h(".regressions", card("Slower since their plan changed", table(columns, statements)));
}

/** A slower plan comes first, with the one that it has replaced beside it. */
export function planHistory(statement) {
  const [slow, old] = statement.regression ? pair(statement) : [];
  const plans = [...new Set([slow, old, ...statement.plans])].filter(Boolean);
  const planCard = (plan) => {
    const labels = [
      plan === slow && badge(slowdown(slow, old), "bad"),
      plan === old && badge("before", "good"),
      plan === statement.plans[0] && badge("ran last", "blue"),
      plan.is_pinned && badge("pinned", "teal"),
    ];
    const interrupted = plan.interrupted > 0 ? `, ${format.count(plan.interrupted)} interrupted` : "";
    const use = `${format.count(plan.calls)} calls${interrupted}, ${format.moment(plan.first_used)} to ${format.moment(plan.last_used)}`;
    return h(
      "section.card.plan",
      { "data-plan": plan.plan_id },
      h(".footer", h("span", h("strong", format.duration(plan.recent_ms)), h("span.muted", " lately")), labels, pinButton(statement, plan)),
      h(".scroll", h("pre", plan.plan)),
      h(".footer", h("span.muted", use), h("span.muted", "plan ", h("code", plan.plan_id))),
    );
  };
  return h(".plans", plans.map(planCard));
}

function pinButton(statement, { plan_id, hints, is_pinned }) {
  const pin = () => act("The plan is pinned.", `pins/${path(statement)}`, "PUT", { plan_id });
  return !is_pinned && hints !== null && h("button.pin", { onclick: pin }, "Pin this plan");
}

export function blockButton(statement) {
  function block() {
    const reason = prompt("Every execution of this statement will fail, for all roles. Give a reason for its clients:", "");
    if (reason !== null) act("The statement is blocked.", `blocks/${path(statement)}`, "PUT", { reason });
  }
  return h("button.danger.block", { onclick: block }, "Block");
}

export function rulesCard(rules) {
  return rules.length > 0 && h(".rules", card("Pins and blocks", table(RULE_COLUMNS, rules)));
}

const RULE_COLUMNS = [
  { title: "Rule", kind: "tight", cell: ruleBadge },
  { title: "Statement", kind: "wide", cell: (rule) => [h("span.query", rule.query ?? `query id ${rule.queryid}`), h("small.line", rule.problem ?? rule.detail)] },
  { title: "Database", kind: "tight.minor", cell: (rule) => rule.database },
  { title: "Made", kind: "tight.minor", cell: (rule) => [format.moment(rule.created_at), h("small.line", `by ${rule.created_by}`)] },
  { title: "", kind: "actions", cell: removeButton },
];

function ruleBadge({ kind, problem }) {
  if (kind === "block") return badge("blocked", "bad");
  return problem ? badge("pin skipped", "warn") : badge("pinned", "teal");
}

function removeButton(rule) {
  const label = rule.kind === "pin" ? "Unpin" : "Unblock";
  return h("button", { onclick: () => act(`The ${rule.kind} is removed.`, `${rule.kind}s/${path(rule)}`, "DELETE") }, label);
}
