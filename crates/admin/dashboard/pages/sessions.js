// Who runs what, and who blocks whom.

import { act, call } from "../api.js";
import { badge, card, empty, h, heading, search, show, table } from "../dom.js";
import * as format from "../format.js";

const SHOWN = 200;
const DEPTH_SHOWN_MAX = 6;
const LOCKS = { transactionid: "a row", tuple: "a row", relation: "a table", advisory: "an advisory lock" };

export function sessions() {
  const view = { text: "", showsIdle: false };
  const [blocking, list] = [h(""), h("")];
  let data = null;

  function draw(newest) {
    data = newest;
    if (isAboutToClick()) return;
    show(blocking, blockedCard(data));
    const text = (session) => [session.pid, session.user, session.database, session.application, session.query].join(" ").toLowerCase();
    const matches = (session) => (view.showsIdle || session.state !== "idle") && text(session).includes(view.text.toLowerCase());
    const rank = (session) => (session.state === "idle" ? -1 : (session.transaction_ms ?? session.state_ms));
    const rows = data.sessions.filter(matches).toSorted((a, b) => rank(b) - rank(a)).slice(0, SHOWN);
    const footer = h(".footer", h("span.muted", `${rows.length} of ${format.count(data.sessions.length)} sessions, the longest running first`));
    show(list, card("Sessions", rows.length > 0 ? table(sessionColumns(), rows) : empty("No session matches."), footer));
  }

  const change = (changes) => Object.assign(view, changes) && data && draw(data);
  const idle = h("input", { type: "checkbox", onchange: (event) => change({ showsIdle: event.target.checked }) });
  const controls = [h("label", idle, "Show idle"), search("Filter by user or text", (text) => change({ text }))];
  return {
    element: h(".stack", heading("Sessions", "What the clients of all nodes are doing now.", controls), blocking, list),
    load: () => call("sessions"),
    draw,
  };
}

/** A row must not move away under a pointer that is about to click. */
export function isAboutToClick() {
  return document.querySelector(".actions button:hover:not(:focus)") !== null;
}

export function blockedCard(data) {
  const chains = blockingChains(data.sessions);
  const unknown = !data.waits_known && h(".notice.warn", "Waits for rows are not known: the leader of the system range does not answer.");
  return [unknown, chains.length > 0 && card("Blocked by locks", table(sessionColumns(), chains.slice(0, SHOWN)))];
}

/** The sessions that block or wait, each waiter once and below a session that it waits for. */
function blockingChains(all) {
  const waiters = Map.groupBy(all.flatMap((session) => session.blocked_by.map((pid) => ({ pid, session }))), (wait) => wait.pid);
  const heads = all.filter((session) => waiters.has(session.pid) && session.blocked_by.length === 0);
  // Those in a deadlock, or behind a session of a node that is not heard, have no head.
  const blocked = all.filter((session) => session.blocked_by.length > 0).toSorted((a, b) => a.blocked_by.length - b.blocked_by.length);
  const stack = [...heads, ...blocked].map((session) => [session, 0]).reverse();
  const rows = new Map();
  while (stack.length > 0) {
    const [session, depth] = stack.pop();
    if (rows.has(session.pid)) continue;
    const behind = waiters.get(session.pid) ?? [];
    rows.set(session.pid, { ...session, depth, blocks: behind.length });
    stack.push(...behind.map((wait) => [wait.session, depth + 1]).reverse());
  }
  return [...rows.values()];
}

export function sessionColumns() {
  const state = ({ state, waits_for, waits_on, blocked_by, blocks }) => [
    waits_for ? badge(`waits for ${LOCKS[waits_for] ?? waits_for}`, "bad") : badge(state, { active: "good", idle: "plain" }[state] ?? "warn"),
    waits_on && h("small.line", waits_on),
    blocked_by.length > 0 && h("small.line", `behind ${blocked_by.slice(0, 3).map((pid) => pid || "an unknown session").join(", ")}`),
    blocked_by.length === 0 && blocks > 0 && h("small.line", `blocks ${blocks}`),
  ];
  const name = ({ pid, depth = 0 }) => h("code", { style: { paddingLeft: `${Math.min(depth, DEPTH_SHOWN_MAX) * 12}px` } }, depth > 0 && "↳ ", pid);
  const client = (session) => [`${session.user} @ ${session.database}`, h("small.line", [session.application, session.client].filter(Boolean).join(", "))];
  return [
    { title: "Process", kind: "tight", cell: name },
    { title: "Node", kind: "number.minor", cell: (session) => session.node },
    { title: "Client", kind: "tight.minor", cell: client },
    { title: "State", kind: "tight", cell: state },
    { title: "For", kind: "number", cell: (session) => format.duration(session.state_ms) },
    { title: "Transaction", kind: "number.minor", cell: (session) => format.duration(session.transaction_ms) },
    { title: "Statement", kind: "wide", cell: (session) => h("span.query", { title: session.query }, session.query) },
    { title: "", kind: "actions", cell: actions },
  ];
}

function actions({ pid, state }) {
  const cancel = () => act(`Cancelled the statement of session ${pid}.`, `sessions/${pid}/cancel`, "POST");
  const end = () => confirm(`End session ${pid}? Its transaction is rolled back.`) && act(`Ended session ${pid}.`, `sessions/${pid}/terminate`, "POST");
  return [state === "active" && h("button", { onclick: cancel }, "Cancel"), h("button.danger", { onclick: end }, "End")];
}
