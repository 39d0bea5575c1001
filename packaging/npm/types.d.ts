/// <reference lib="esnext.disposable" />

/** Starts 1 to 9 nodes, by default one, and resolves when they serve. They end with this process at the latest. */
export function cluster(nodes?: number, options?: ClusterOptions): Promise<Cluster>;

/** Gives each test a fresh database. The cluster starts, and the template is migrated, when the first is asked for. */
export function fixture(options?: FixtureOptions): Fixture;

/** The path of the binary. */
export const binary: string;

/** The cluster did not start, refused a request, or has ended. */
export class ShanghaiError extends Error {}

/** Fills the database with this URL, and closes its connections to it. It may return a promise. */
export type Migrate = (url: string) => unknown;

export interface ClusterOptions {
  settings?: Record<string, string | number | boolean>;
}

export interface FixtureOptions extends ClusterOptions {
  nodes?: number;
  migrate?: Migrate;
}

/** The argument of a test of `node:test`. */
export interface TestContext {
  after(hook: () => Promise<void>): void;
}

export interface Fixture extends AsyncDisposable {
  /** A clone of the template. With `t`, the cluster is healed and the database dropped when that test ends. */
  database(t?: TestContext): Promise<Database>;
  /** Closes the cluster before this process ends. */
  close(): Promise<void>;
}

export interface Node {
  readonly id: number;
  /** Of the database `shanghai`. */
  readonly url: string;
  readonly dashboard: string;
  /** The path of the node's log. */
  readonly log: string;
}

/** Nodes are numbered from 1. `await using` closes the cluster. */
export interface Cluster extends AsyncDisposable {
  readonly directory: string;
  readonly nodes: readonly Node[];
  /** Of the database `shanghai` at node 1. */
  readonly url: string;
  /** Whether `close` was called, or a request found that the cluster has ended. */
  readonly isClosed: boolean;
  node(id: number): Node;
  /** A new database. If `migrate` fails to fill it, it is dropped. */
  createDatabase(migrate?: Migrate): Promise<Database>;
  /** Ends the node with SIGKILL. It keeps its ports and its data. */
  kill(node: number): Promise<void>;
  /** Stops the node with SIGSTOP. */
  pause(node: number): Promise<void>;
  /** Cuts the links between these nodes and all others. Clients still reach every node. */
  partition(...nodes: number[]): Promise<void>;
  /** Delays each direction of all links between nodes, or of one node's. 0 removes the delay. */
  delay(milliseconds: number, options?: { node?: number }): Promise<void>;
  /** Undoes all faults, and resolves when every node serves and has caught up. */
  heal(): Promise<void>;
  /** Resolves when eventual reads see all earlier commits, on each node that runs and is not cut off. */
  catchUp(): Promise<void>;
  /** Ends the nodes and removes their files. */
  close(): Promise<void>;
}

/** `await using` drops the database. */
export interface Database extends AsyncDisposable {
  readonly cluster: Cluster;
  readonly name: string;
  /** At node 1. */
  readonly url: string;
  urlAt(node: number): string;
  /** A new database with this one as its template. */
  clone(): Promise<Database>;
  /** Ends the database's sessions and drops it. That needs a majority, so the cluster is healed first. */
  drop(): Promise<void>;
}
