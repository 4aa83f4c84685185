/** The jest environment that gives each worker a cluster. It extends jest's `node` environment. */
declare const Environment: (new (
  config: any,
  context: any,
) => object) & {
  /** Adds the cluster to another environment, such as that of jsdom. */
  withTrizone<Base extends new (...args: any[]) => object>(base: Base): Base;
};
export = Environment;
