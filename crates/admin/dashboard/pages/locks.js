// Lock waits, and the oldest open transactions.

import { call } from "../api.js";
import { chart } from "../chart.js";
import { card, empty, figure, h, heading, show, table } from "../dom.js";
import * as format from "../format.js";
import { historyCharts, line } from "../history.js";
import { blockedCard, isAboutToClick, sessionColumns } from "./sessions.js";

const OLDEST_SHOWN = 5;

export function locks() {
  const waits = chart([line("row_lock_waits", "blue", "for rows"), line("table_lock_waits", "amber", "for tables")], format.decimal);
  const history = historyCharts("History", { "Seconds waited per second, counted when a wait ends": waits });
  const [figures, lists] = [h(".figures"), h(".stack")];
  return {
    element: h(".stack", heading("Locks", "An open transaction keeps its locks, and keeps old versions from being collected."), figures, history.element, lists),
    load: async () => Object.assign(...(await Promise.all([history.load(), call("prepared"), call("sessions")]))),
    close: history.close,
    draw(data) {
      history.draw(data);
      const open = data.sessions.filter((session) => session.state !== "idle").toSorted((a, b) => age(b) - age(a));
      const waiting = data.sessions.filter((session) => session.blocked_by.length > 0).toSorted((a, b) => b.state_ms - a.state_ms);
      const prepared = data.prepared?.toSorted((a, b) => b.age_ms - a.age_ms);
      show(figures, [
        figure("Waiting for locks", format.count(data.waits_known ? waiting.length : null), `of ${format.count(open.length)} open transactions`),
        figure("Oldest waiting statement", format.duration(waiting[0]?.state_ms), waiting[0] && `session ${waiting[0].pid}`),
        figure("Oldest transaction", format.duration(open[0] && age(open[0])), open[0] && `session ${open[0].pid}`),
        figure("Prepared transactions", format.count(prepared?.length), "hold locks without a session"),
      ]);
      if (isAboutToClick()) return;
      const oldest = open.length > 0 ? table(sessionColumns(), open.slice(0, OLDEST_SHOWN)) : empty("No transaction is open.");
      show(lists, card("Oldest transactions", oldest), prepared?.length > 0 && preparedCard(prepared), blockedCard(data));
    },
  };
}

/** A statement outside a transaction block is its own transaction. */
function age(session) {
  return session.transaction_ms ?? session.state_ms;
}

function preparedCard(prepared) {
  const columns = [
    { title: "Name", kind: "wide", cell: (one) => h("code", one.name) },
    { title: "Prepared for", kind: "number", cell: (one) => format.duration(one.age_ms) },
  ];
  return card("Oldest prepared transactions", table(columns, prepared.slice(0, OLDEST_SHOWN)));
}
