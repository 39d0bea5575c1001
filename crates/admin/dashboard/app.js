// Shows the page that the address names, and keeps it and the cluster's health up to date.
//
// A page is a function of the address's further parts. It returns `{ element, load, draw, intervalMs }`: `load` fetches
// its data, and `draw` shows them.

import { call } from "./api.js";
import { badge, h, show } from "./dom.js";
import * as format from "./format.js";
import { advice } from "./pages/advice.js";
import { conflicts } from "./pages/conflicts.js";
import { events } from "./pages/events.js";
import { jobs } from "./pages/jobs.js";
import { locks } from "./pages/locks.js";
import { loginForm } from "./pages/login.js";
import { network } from "./pages/network.js";
import { node } from "./pages/node.js";
import { overview, STATUS_TONES } from "./pages/overview.js";
import { ranges } from "./pages/ranges.js";
import { resources } from "./pages/resources.js";
import { sessions } from "./pages/sessions.js";
import { settings } from "./pages/settings.js";
import { sites } from "./pages/sites.js";
import { statement } from "./pages/statement.js";
import { statements } from "./pages/statements.js";
import { tables } from "./pages/tables.js";

const PAGES = new Map(Object.entries({ overview, node, network, sites, ranges, tables, statements, statement, advice, sessions, resources, locks, conflicts, jobs, settings, events }));
const HEALTH_INTERVAL_MS = 1000;
const PAGE_INTERVAL_MS = 2000;

const state = { page: null, health: null, lostSince: null, pageError: null, pageUnheard: [], needsLogin: false };

/** Runs `work` again and again while the tab is visible. Returns a function that runs it now. */
function repeat(work) {
  let timer;
  let latest = 0;
  async function run() {
    clearTimeout(timer);
    if (state.needsLogin) return;
    const turn = ++latest;
    const intervalMs = await work(() => turn === latest);
    if (turn === latest && !document.hidden) timer = setTimeout(run, intervalMs);
  }
  document.addEventListener("visibilitychange", run);
  return run;
}

const updateHealth = repeat(async () => {
  try {
    state.health = await call("health");
    state.lostSince = null;
    state.page?.drawHealth?.(state.health);
  } catch (error) {
    if (error.needsLogin) return askForLogin();
    state.lostSince ??= Date.now();
  }
  drawFrame();
  return HEALTH_INTERVAL_MS;
});

const updatePage = repeat(async (isLatest) => {
  const { page } = state;
  if (!page) return PAGE_INTERVAL_MS;
  try {
    const data = await page.load();
    if (!isLatest()) return 0;
    page.draw(data);
    Object.assign(state, { pageError: null, pageUnheard: data.unheard ?? [] });
  } catch (error) {
    if (error.needsLogin) return askForLogin();
    if (isLatest()) state.pageError = error.message;
  }
  drawFrame();
  return page.intervalMs ?? PAGE_INTERVAL_MS;
});

function drawFrame() {
  const { health, lostSince, pageError } = state;
  const status = lostSince ? "no answer" : health?.status;
  const seenBy = health?.seen_by && h("small", `node ${health.seen_by}`);
  show(document.getElementById("verdict"), seenBy, status && badge(format.sentence(status), STATUS_TONES[status] ?? "bad"));
  document.title = status && status !== "healthy" ? `Shanghai: ${status}` : "Shanghai";
  const unheard = [...new Set([...(health?.unheard ?? []), ...state.pageUnheard])].sort((a, b) => a - b);
  const notices = lostSince
    ? [["bad", `This node has not answered since ${format.clock(lostSince)}. What you see is from before then.`]]
    : [
        unheard.length > 0 && ["warn", `This node cannot hear ${format.nodes(unheard)}, whose current data are missing here.`],
        pageError && ["bad", format.sentence(pageError)],
      ];
  show(document.getElementById("notices"), notices.filter(Boolean).map(([tone, text]) => h(`.notice.${tone}`, text)));
}

function askForLogin() {
  if (state.needsLogin) return;
  state.needsLogin = true;
  state.page?.close?.();
  for (const part of document.querySelectorAll("nav a, #verdict, #logout, #notices")) part.hidden = true;
  document.querySelector("main").replaceChildren(loginForm());
}

async function start() {
  try {
    const { user } = await call("login");
    const logOut = () => call("login", "DELETE").finally(() => location.reload());
    Object.assign(document.getElementById("logout"), { hidden: !user, textContent: `Log out ${user}`, onclick: logOut });
  } catch (error) {
    // The pages report other errors.
    if (error.needsLogin) return askForLogin();
  }
  navigate();
  updateHealth();
}

function navigate() {
  if (state.needsLogin) return;
  const [asked, ...parts] = location.hash.slice(2).split("/");
  const name = PAGES.has(asked) ? asked : "overview";
  state.page?.close?.();
  Object.assign(state, { page: PAGES.get(name)(...parts), pageError: null, pageUnheard: [] });
  const main = document.querySelector("main");
  main.dataset.page = name;
  main.replaceChildren(state.page.element);
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.dataset.page === (state.page.parent ?? name) ? "page" : null;
  }
  if (state.health) state.page.drawHealth?.(state.health);
  updatePage();
}

addEventListener("hashchange", navigate);
addEventListener("outdated", updatePage);
start();
