import { cluster, type Fault, TrizoneError } from "trizone-test";
import Environment = require("trizone-test/jest");
import { trizone } from "trizone-test/vitest";

export const fault: Promise<Fault> = cluster.throttle({ table: "orders", left: 1 });
export const hint = (error: unknown): string => (error instanceof TrizoneError ? error.hint : "");
export class Own extends Environment.withTrizone(class {}) {}
// @ts-expect-error
trizone({ reset: "suite" });
// @ts-expect-error
cluster.kill();
