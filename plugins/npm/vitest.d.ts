import type { Options } from "./index";

/** The vitest plugin that gives each worker a cluster. */
export function trizone(options?: Options): { name: string };
