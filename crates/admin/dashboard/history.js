// A group of charts of the history, with the control that chooses their period.

import { call } from "./api.js";
import { card, choice, h } from "./dom.js";

/** By their minutes. */
const PERIODS = { 5: "Last 5 minutes", 15: "Last 15 minutes", 60: "Last hour", 360: "Last 6 hours", 1440: "Last day", 10080: "Last 7 days", 43200: "Last 30 days" };

/** It stays when the user goes to another page. */
let minutes = 60;

export const line = (key, color, label = key) => ({ key, color, label });

/** `charts` maps titles to charts. Without `node`, they show the whole cluster. */
export function historyCharts(title, charts, node) {
  const period = choice("Period", PERIODS, (value) => {
    minutes = Number(value);
    dispatchEvent(new Event("outdated"));
  });
  period.value = minutes;
  const plots = Object.entries(charts).map(([name, one]) => card(name, one.element));
  const read = (length) => call(`history?${new URLSearchParams({ minutes: length, ...(node && { node }) })}`);
  return {
    element: h(".stack", h(".subheading", h("h2", title), period), h(".charts", plots)),
    /** `latest(key)` is the current value, whatever the period. */
    async load() {
      const [history, recent] = await Promise.all([read(minutes), read(1)]);
      return { ...history, latest: (key) => recent.series[key]?.at(-1) };
    },
    draw: (history) => Object.values(charts).forEach((one) => one.draw(history.series, minutes)),
    close: () => Object.values(charts).forEach((one) => one.close()),
  };
}
