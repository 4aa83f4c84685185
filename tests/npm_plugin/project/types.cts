import { cluster, type Fault, TrizoneError } from "trizone-test";

import Environment = require("trizone-test/jest");

import { trizone } from "trizone-test/vitest";

export const fault: Promise<Fault> = cluster.throttle({ table: "orders", left: 1 });
export const injected: Promise<number> = cluster
  .requestFault("delay", { delayMs: 5 })
  .then((rule) => rule.injections());
export const outcome: Promise<string> = cluster.requests({ last: 1 }).then(([request]) => request.outcome);
export const hint = (error: unknown): string => (error instanceof TrizoneError ? error.hint : "");
export class Own extends Environment.withTrizone(class {}) {}
// @ts-expect-error
trizone({ reset: "suite" });
// @ts-expect-error
cluster.kill();
// @ts-expect-error
cluster.requestFault("lost");
