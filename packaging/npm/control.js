// The process `shanghai start --temporary --control`, and its protocol: one line of JSON answers each line of JSON.
//
// Neither the process nor its pipes keep the event loop alive. The timeout of a pending request does.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { ShanghaiError, binary, checkBinary } from "./binary.js";

// The binary answers within a minute, with an error at worst.
const ANSWER_TIMEOUT_MS = 120_000;
const EXIT_TIMEOUT_MS = 20_000;
const STDERR_LENGTH_MAX = 65_536;

// A test may replace the global ones with mocks.
const { setTimeout, clearTimeout } = globalThis;

export class Control {
  #process;
  #lines;
  /** @type {Promise<string>} Says how the process ended. */
  #exit;
  /** @type {string | undefined} Why no more requests are taken. */
  #end;
  /** @type {Promise<unknown>} Settles when the latest request has. */
  #turn = Promise.resolve();

  /** @param {string[]} options */
  constructor(options) {
    checkBinary();
    // In a session of its own, so that a program that handles Ctrl-C can still use the cluster.
    const child = spawn(binary, ["start", "--temporary", "--control", ...options], { detached: true });
    let stderr = "";
    this.#process = child;
    this.#exit = new Promise((resolve) => {
      child.on("error", (error) => resolve(`cannot run ${binary}: ${error.message}`));
      child.on("close", (status, signal) => {
        const how = signal ? `was ended by ${signal}` : `exited with status ${status}`;
        resolve(`shanghai ${how}\n${stderr}`.trim());
      });
    });
    child.stderr.setEncoding("utf8").on("data", (text) => (stderr = (stderr + text).slice(-STDERR_LENGTH_MAX)));
    // A write fails only when the process has ended, which `#exit` reports.
    child.stdin.on("error", () => {});
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    for (const handle of [child, child.stdin, child.stdout, child.stderr]) process.unref(handle);
  }

  /** Whether `close` was called, or the process has ended. */
  get isClosed() {
    return this.#end !== undefined || this.#process.exitCode !== null || this.#process.signalCode !== null;
  }

  /** The first line, which describes the cluster. */
  greeting() {
    return this.#exchange("");
  }

  /** @param {object} request */
  async request(request) {
    const line = `${JSON.stringify(request)}\n`;
    const exchange = this.#turn.then(() => this.#exchange(line));
    this.#turn = exchange.catch(() => {});
    const answer = await exchange;
    if ("error" in answer) throw new ShanghaiError(answer.error);
    return answer;
  }

  async close() {
    this.#end ??= "the cluster is closed";
    this.#process.kill("SIGTERM");
    const timeout = setTimeout(() => this.#process.kill("SIGKILL"), EXIT_TIMEOUT_MS);
    await this.#exit;
    clearTimeout(timeout);
  }

  /** @param {string} line */
  async #exchange(line) {
    if (this.#end) throw new ShanghaiError(this.#end);
    const timeout = setTimeout(() => {
      this.#end ??= `shanghai did not answer within ${ANSWER_TIMEOUT_MS / 1000} seconds`;
      this.#process.kill("SIGKILL");
    }, ANSWER_TIMEOUT_MS);
    try {
      this.#process.stdin.write(line);
      const answer = await this.#lines.next();
      if (!answer.done) return JSON.parse(answer.value);
      const exit = await this.#exit;
      this.#end ??= exit;
      throw new ShanghaiError(this.#end);
    } finally {
      clearTimeout(timeout);
    }
  }
}
