// Asks for a SQL role and its password.

import { call } from "../api.js";
import { card, h } from "../dom.js";
import * as format from "../format.js";

export function loginForm() {
  const user = h("input", { name: "user", autocomplete: "username", autocapitalize: "off", required: "", autofocus: "" });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password", required: "" });
  const button = h("button.primary", "Log in");
  const failure = h("p.notice.bad", { role: "alert", hidden: "" });

  async function onsubmit(event) {
    event.preventDefault();
    button.disabled = true;
    try {
      await call("login", "POST", { user: user.value, password: password.value });
      location.reload();
    } catch (error) {
      Object.assign(failure, { hidden: false, textContent: error.isAnswer ? format.sentence(error.message) : "The node did not answer." });
      button.disabled = false;
      password.select();
    }
  }

  const fields = [h("label", "Role", user), h("label", "Password or token", password)];
  const intro = h("p.muted", "Use a SQL role. You see and can change what that role may.");
  return h(".login", card(null, h("form", { onsubmit }, h("h1", "Log in"), intro, fields, failure, button)));
}
