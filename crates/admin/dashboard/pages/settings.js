// The settings with their sources. A change is stored for the whole cluster, as by ALTER SYSTEM.

import { act, call } from "../api.js";
import { badge, h, heading, search, show } from "../dom.js";

const GROUPS = { node: "Nodes", session: "Defaults of sessions", compatibility: "Accepted for compatibility, without effect" };

export function settings() {
  const cards = new Map(Object.entries(GROUPS).map(([scope, title]) => [scope, h("section.card", { hidden: true }, h("h2", title))]));
  // Rows are made once, so that an update does not disturb typing.
  const rows = new Map();
  let filter = "";

  function applyFilter() {
    for (const { element, setting } of rows.values()) {
      const isShown = filter || setting.scope !== "compatibility" || setting.source !== "default";
      element.hidden = !isShown || !`${setting.name} ${setting.description}`.toLowerCase().includes(filter);
    }
    cards.forEach((card) => (card.hidden = !card.querySelector(".setting:not([hidden])")));
  }

  const controls = search("Filter by name", (text) => {
    filter = text.toLowerCase();
    applyFilter();
  });
  return {
    element: h(".stack", heading("Settings", "The values on this node. A change reaches every node within a second.", controls), [...cards.values()]),
    load: () => call("settings"),
    draw({ settings }) {
      for (const setting of settings) {
        if (!rows.has(setting.name)) {
          rows.set(setting.name, row(setting));
          cards.get(setting.scope).append(rows.get(setting.name).element);
        }
        rows.get(setting.name).update(setting);
      }
      applyFilter();
    },
  };
}

function row(first) {
  const { name, description, kind, choices, min, max } = first;
  const path = `settings/${encodeURIComponent(name)}`;
  const options = kind === "bool" ? ["on", "off"] : choices;
  const input = options.length > 0 ? h("select", options.map((value) => h("option", value))) : h("input", { title: min && `from ${min} to ${max}` });
  input.ariaLabel = name;
  const [source, buttons] = [h(".source"), h(".buttons")];
  const self = { setting: first };
  let isEdited = false;

  async function change(done, method, body) {
    if (await act(done, path, method, body)) isEdited = false;
  }

  self.update = (setting) => {
    self.setting = setting;
    if (!isEdited) input.value = setting.value;
    const isOverridden = setting.cluster_value !== null && setting.source !== "cluster";
    const tone = { default: "plain", cluster: "blue" }[setting.source] ?? "amber";
    show(source, badge(setting.source, tone), isOverridden && h("small.line", `cluster: ${setting.cluster_value}`));
    const reset = h("button", { type: "button", title: `to ${setting.default}`, onclick: () => change(`Reset ${name}.`, "DELETE") }, "Reset");
    show(buttons, isEdited && h("button.primary", "Save"), setting.cluster_value !== null && reset);
  };
  input.addEventListener("input", () => {
    isEdited = input.value !== self.setting.value;
    self.update(self.setting);
  });
  const onsubmit = (event) => {
    event.preventDefault();
    if (isEdited) change(`Set ${name} to ${input.value}.`, "PUT", { value: input.value });
  };
  self.element = h("form.setting", { "data-name": name, onsubmit }, h("", h("code", name), h("small.line", description)), source, input, buttons);
  return self;
}
