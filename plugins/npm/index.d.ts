/// <reference lib="esnext.disposable" />

/** Paths are relative to the project's root. */
export interface Options {
  /** Files, directories or scripts with the tables and items that each test starts with. */
  seed?: string | string[];
  /** Values for the parameters and variables of the seed's files. */
  seedParameters?: Record<string, string>;
  /** The region of the seed, and of clients that name none. */
  region?: string;
  /** Two to eight regions, each of which gets a cluster of its own. */
  regions?: string[];
  partitions?: number;
  durability?: "sync" | "os";
  /** The AWS account in the cluster's ARNs: 12 digits. */
  accountId?: string;
  dax?: boolean;
  /** Turns on TLS, signature checks and encryption. */
  secure?: boolean;
  /** A cluster.yaml with further settings. */
  config?: string;
  /** The control URL of a running cluster. Default: TRIZONE_CONNECT. */
  connect?: string;
  /** That cluster's routers, if their ports are mapped. Default: TRIZONE_CONNECT_ENDPOINTS. */
  connectEndpoints?: string | string[];
  /** Whether tables are deleted before each test (the default), or only before each file. */
  reset?: "test" | "file";
  /** Hosts to which `trizone explore` may send the tests' messages again, or "*" for all. */
  allowHosts?: string[];
}

/** In force until it is healed or disposed of, or the test ends. */
export interface Fault extends AsyncDisposable {
  /** The node, zone, region or table. For `failoverAfterWrite`, it is empty until the fault is healed. */
  readonly target: string;
  /** Ends the fault, and waits until the cluster has recovered. */
  heal(): Promise<void>;
}

type Scope = { table?: string; region?: string };

export interface RequestFault extends Fault {
  /** How often the fault was injected. Also works after it was healed. */
  injections(): Promise<number>;
}

export type RequestFaultKind =
  | "lost-response"
  | "stale-read"
  | "index-lag"
  | "short-page"
  | "unprocessed"
  | "reorder"
  | "conflict"
  | "throttle"
  | "error"
  | "delay"
  | "duplicate";

/** Which requests get a fault. By default, the next one to which its kind applies. */
export interface RequestRule {
  /** "reads" and "writes" stand for all reads or writes of items. */
  operation?: string | string[];
  table?: string | string[];
  index?: string | string[];
  region?: string | string[];
  /** Values of `shape` in the request log. */
  shapes?: string[];
  /** How many matching requests pass first. */
  skip?: number;
  /** How often the fault is injected. 0 means no limit, which is the default with `probability`. */
  count?: number;
  probability?: number;
  seed?: number;
  /** Never injects into a retry, or into the next request of the shape that was just hit. */
  spareRetries?: boolean;
  /** stale-read and index-lag: how many writes stay visible first. */
  skipWrites?: number;
  /** unprocessed: how many entries of the batch are left out. */
  entries?: number;
  /** error: the error's code. Default: InternalServerError. */
  error?: string;
  delayMs?: number;
  /** lost-response: closes the connection instead of returning an error. */
  close?: boolean;
  /** When the rule expires, or 0 for never. Default: 600. */
  seconds?: number;
  /** Keeps the rule after the test, until its own `heal` is called or it expires. */
  lasting?: boolean;
}

type Victim = { victim: string; region?: string };
type Links = Victim & { to?: string; direction?: "both" | "in" | "out"; only?: "all" | "nodes" | "routers" };
/** In seconds. By default, the fault lasts until it is healed. */
type Duration = { for?: number };

/** The parameters of each fault in docs/reference/faults.md. */
export interface FaultParameters {
  kill: Victim;
  pause: Victim & Duration;
  stall: Victim & { ms: number };
  cut: Omit<Links, "only"> & Duration & { to: string };
  isolate: Links & Duration;
  delay: Links & Duration & { ms: number; jitterMs?: number; lossPercent?: number; bytesPerS?: number };
  loss: Links & Duration & { percent: number };
  bandwidth: Links & Duration & { bytesPerS: number };
  reset: Links;
  "slow-disk": Victim & Duration & { ms: number };
  "hang-reads": Victim & Duration;
  "fail-sync": Victim & Duration;
  "full-disk": Victim & Duration;
  clock: Victim & Duration & { offsetMs?: number; driftPpm?: number };
  request: Omit<RequestRule, "shapes" | "lasting"> & Duration & { kind: RequestFaultKind };
}

/** An entry of the request log, as `trizone requests --json` prints it. Items and keys are DynamoDB JSON. */
export interface LoggedRequest {
  /** A human-readable summary on one line. */
  text: string;
  operation: string;
  tables: string[];
  index: string;
  keys: { table: string; key: Record<string, unknown> }[];
  expressions: Record<string, string>;
  consistent: boolean | null;
  /** "ok", the error's code, or "connection closed". */
  outcome: string;
  fault: RequestFaultKind | "";
  /** For a failed condition, the item that was stored, which is empty if there was none. */
  stored: Record<string, unknown> | null;
  items_read: number;
  items_returned: number;
  capacity_units: number;
  duration_ms: number;
  attempt: number;
  shape: string;
  [member: string]: unknown;
}

/** A fault is in force on every process when its promise resolves. */
export interface Cluster {
  readonly region: string;
  readonly regions: string[];
  readonly nodes: string[];
  readonly zones: string[];
  readonly dataDirectory: string;
  readonly endpoint: string;
  endpointFor(region: string): string;
  /** The argument for a client of the AWS SDK. */
  clientConfig(region?: string): {
    endpoint: string;
    region: string;
    credentials: { accessKeyId: string; secretAccessKey: string };
  };

  /** Injects any fault of `trizone fault`, as in `fault("delay", { victim: "n1", to: "n2", ms: 200 })`. */
  fault<Name extends keyof FaultParameters>(
    name: Name,
    parameters: FaultParameters[Name],
  ): Promise<Name extends "request" ? RequestFault : Fault>;
  /** Kills a node such as `n2`, or the router `r1`. Healing restarts it. */
  kill(node: string, region?: string): Promise<Fault>;
  /** Kills the leader, and waits for a new one. */
  killLeader(region?: string): Promise<Fault>;
  /** Applies the next write, but loses its response. Disposing of it fails if nothing was written. */
  failoverAfterWrite(): Promise<Fault>;
  cutZone(zone: string, region?: string): Promise<Fault>;
  /** Stops the replication of global tables to and from a region. */
  cutRegion(region: string): Promise<Fault>;
  /** Kills every process of a region. Requires the option `regions`. */
  loseRegion(region: string): Promise<Fault>;
  /** Refuses requests beyond the capacity. The table starts with `left` units, and gains none if `frozen`. */
  throttle(options?: Scope & { left?: number; frozen?: boolean; index?: string }): Promise<Fault>;
  /** Hides new writes from eventually consistent reads. */
  staleReads(seconds?: number): Promise<Fault>;
  delayIndexes(seconds?: number): Promise<Fault>;
  delayStreams(seconds?: number): Promise<Fault>;
  /** Injects a fault into the requests that the rule selects. */
  requestFault(kind: RequestFaultKind, rule?: RequestRule): Promise<RequestFault>;

  /** The requests since the last reset, oldest first. */
  requests(options?: { last?: number }): Promise<LoggedRequest[]>;
  leader(region?: string): Promise<string>;
  /** Starts a process that is down, or all of them. */
  restart(node?: string, region?: string): Promise<void>;
  /** Splits a partition, and returns the number of the new one. */
  split(options?: Scope & { partition?: number; key?: string | number | bigint | Uint8Array }): Promise<number>;
  /** Deletes the items whose time to live has passed, and returns their number. */
  expireItems(): Promise<number>;
  /** Waits until all writes have reached the replicas, indexes and regions. */
  settle(): Promise<void>;
  /** Ends all faults that these methods have injected. */
  heal(): Promise<void>;
  /** Also ends the faults of the `trizone` command. */
  repair(): Promise<void>;
  /** Deletes all tables, and loads this seed or else the configured one. */
  reset(seed?: string | string[], parameters?: Record<string, string>): Promise<void>;
  /** Keeps `trizone explore` from repeating the calls of the running test. Call it in a test or in `beforeEach`. */
  noRepeats(): void;
  knowsKey(accessKey: string, token?: string): Promise<boolean>;
}

/** The cluster of this worker. */
export const cluster: Cluster;

export class TrizoneError extends Error {
  /** What went wrong. `message` also contains the hint. */
  readonly error: string;
  readonly hint: string;
  /** The control API's HTTP status, or 0 if there was no response. */
  readonly status: number;
}
