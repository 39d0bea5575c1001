// Numbers and times as people read them. What is not known is a dash.

const UNKNOWN = "–";
const BLOCK_BYTES = 8192;
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

const known = (format) => (value) => (value === null || value === undefined ? UNKNOWN : format(value));

export const count = known((value) => (value < 10_000 ? Math.round(value).toLocaleString("en") : compact.format(value)));

export const rate = known((value) => (value > 0 && value < 10 ? value.toFixed(1) : count(value)));

export const decimal = known((value) => short.format(Number(value.toFixed(3))));

export const percent = known((share) => `${Math.round(100 * share)}%`);

export const duration = known((ms) => {
  if (ms === 0) return "0";
  if (ms < 1) return `${short.format(ms * 1000)} µs`;
  if (ms < 1000) return `${short.format(ms)} ms`;
  if (ms < 120_000) return `${short.format(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} h` : `${Math.round(ms / 86_400_000)} days`;
});

export const bytes = known((value) => {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), 4);
  return `${short.format(value / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
});

/** The engine estimates in whole blocks, so its zero does not mean empty. */
export const estimatedBytes = known((value) => (value < BLOCK_BYTES ? `< ${bytes(BLOCK_BYTES)}` : bytes(value)));

export const clock = known((ms) => new Date(ms).toLocaleTimeString("en-GB"));

export const day = known((ms) => new Date(ms).toLocaleDateString("en-GB", { day: "numeric", month: "short" }));

export const moment = known((ms) => `${day(ms)}, ${clock(ms)}`);

/** "node 2", "nodes 2 and 3" */
export function nodes(ids) {
  return `${ids.length === 1 ? "node" : "nodes"} ${new Intl.ListFormat("en").format(ids.map(String))}`;
}

export function sentence(text) {
  return `${text[0].toUpperCase()}${text.slice(1)}`;
}
