// Calls the node's JSON API.

import { toast } from "./dom.js";

const TIMEOUT_MS = 25_000;

/** Throws an error whose `isAnswer` says whether the node has answered at all, and `needsLogin` whether it asks for one. */
export async function call(path, method = "GET", body = undefined) {
  const response = await fetch(`api/v1/${path}`, {
    method,
    headers: body ? { "content-type": "application/json" } : {},
    body: body && JSON.stringify(body),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.ok) return response.json();
  const answer = await response.json().catch(() => ({ error: response.statusText }));
  const text = [`${answer.error}.`, answer.detail, answer.hint].filter(Boolean).join(" ");
  throw Object.assign(new Error(text), { isAnswer: true, needsLogin: response.status === 401 });
}

/** Changes something, tells the user how it went, and has the page updated. Returns whether it succeeded. */
export async function act(done, path, method, body) {
  try {
    const answer = await call(path, method, body);
    toast(done, "good");
    answer.warnings?.forEach((warning) => toast(warning, "warn"));
    return true;
  } catch (error) {
    toast(error.isAnswer ? error.message : "The node did not answer. The change may have been made.", "bad");
    return false;
  } finally {
    dispatchEvent(new Event("outdated"));
  }
}
