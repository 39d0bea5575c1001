// Temporary Shanghai clusters for tests. types.d.ts documents the API. The binary does the work, and this module only
// sends it requests.

/** @import * as api from "./types.js" */

import { ShanghaiError } from "./binary.js";
import { Control } from "./control.js";

export { ShanghaiError, binary } from "./binary.js";

/** @satisfies {typeof api.cluster} */
export const cluster = async (nodes = 1, { settings = {} } = {}) => {
  const options = Object.entries(settings).map(([name, value]) => `-c${name}=${value}`);
  const control = new Control([`--nodes=${nodes}`, ...options]);
  return new Cluster(control, await control.greeting());
};

/** @type {typeof api.fixture} */
export const fixture = (options = {}) => new Fixture(options);

/** @implements {api.Cluster} */
class Cluster {
  #control;
  #hasFaults = false;

  /**
   * @param {Control} control
   * @param {{ directory: string, nodes: api.Node[] }} greeting
   */
  constructor(control, { directory, nodes }) {
    this.#control = control;
    this.directory = directory;
    this.nodes = nodes;
    this.url = nodes[0].url;
  }

  get isClosed() {
    return this.#control.isClosed;
  }

  /** @param {number} id */
  node(id) {
    const node = this.nodes[id - 1];
    if (!node) throw new ShanghaiError(`there is no node ${id}: the nodes are 1 to ${this.nodes.length}`);
    return node;
  }

  /** @param {api.Migrate} [migrate] */
  async createDatabase(migrate) {
    const answer = await this.#control.request({ command: "create_database" });
    const database = new Database(this, this.#control, answer.database);
    try {
      await migrate?.(database.url);
    } catch (error) {
      await database.drop();
      throw error;
    }
    return database;
  }

  /** @param {number} node */
  kill(node) {
    return this.#inject({ command: "kill", node });
  }

  /** @param {number} node */
  pause(node) {
    return this.#inject({ command: "pause", node });
  }

  /** @param {number[]} nodes */
  partition(...nodes) {
    return this.#inject({ command: "partition", nodes });
  }

  /**
   * @param {number} milliseconds
   * @param {{ node?: number }} options
   */
  delay(milliseconds, { node } = {}) {
    return this.#inject({ command: "delay", milliseconds, node });
  }

  async heal() {
    await this.#control.request({ command: "heal" });
    this.#hasFaults = false;
  }

  async catchUp() {
    await this.#control.request({ command: "catch_up" });
  }

  close() {
    return this.#control.close();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** For this module only. */
  async undoFaults() {
    if (this.#hasFaults && !this.isClosed) await this.heal();
  }

  /** @param {object} fault */
  async #inject(fault) {
    await this.#control.request(fault);
    this.#hasFaults = true;
  }
}

/** @implements {api.Database} */
class Database {
  #control;
  #isDropped = false;

  /**
   * @param {Cluster} cluster
   * @param {Control} control
   * @param {string} name
   */
  constructor(cluster, control, name) {
    this.#control = control;
    this.cluster = cluster;
    this.name = name;
    this.url = this.urlAt(1);
  }

  /** @param {number} node */
  urlAt(node) {
    const url = new URL(this.cluster.node(node).url);
    url.pathname = this.name;
    return url.href;
  }

  /** @returns {Promise<Database>} */
  async clone() {
    const answer = await this.#control.request({ command: "create_database", template: this.name });
    return new Database(this.cluster, this.#control, answer.database);
  }

  async drop() {
    if (this.#isDropped || this.cluster.isClosed) return;
    await this.cluster.undoFaults();
    await this.#control.request({ command: "drop_database", database: this.name });
    this.#isDropped = true;
  }

  [Symbol.asyncDispose]() {
    return this.drop();
  }
}

/** @implements {api.Fixture} */
class Fixture {
  #options;
  /** @type {Promise<Database> | undefined} A failure is kept too, so that each test does not repeat it. */
  #template;

  /** @param {api.FixtureOptions} options */
  constructor(options) {
    this.#options = options;
  }

  /** @param {api.TestContext} [t] */
  async database(t) {
    const latest = (this.#template ??= this.#start());
    if ((await latest).cluster.isClosed && this.#template === latest) this.#template = this.#start();
    const database = await (await this.#template).clone();
    t?.after(async () => {
      // Hooks run in the order of their registration. The drop ends sessions, which drivers report as errors, so it
      // goes behind the hooks with which the test closes its connections.
      t.after(() => database.drop());
      await database.cluster.undoFaults().catch(async (error) => {
        // The next test gets a new cluster.
        await database.cluster.close();
        throw error;
      });
    });
    return database;
  }

  async close() {
    const template = await this.#template?.catch(() => undefined);
    await template?.cluster.close();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  async #start() {
    const { nodes, settings, migrate } = this.#options;
    const started = await cluster(nodes, { settings });
    try {
      return await started.createDatabase(migrate);
    } catch (error) {
      await started.close();
      throw error;
    }
  }
}
