/** The jest environment that gives each worker a cluster. It extends jest's `node` environment. */
declare const Environment: (new (
  config: unknown,
  context: unknown,
) => object) & {
  /** Adds the cluster to another environment, such as that of jsdom. */
  // biome-ignore lint/suspicious/noExplicitAny: with `unknown`, no constructor that has parameters would match
  withTrizone<Base extends new (...args: any[]) => object>(base: Base): Base;
};
export = Environment;
