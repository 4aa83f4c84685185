import { fileURLToPath } from "node:url";
import { trizone } from "trizone-test/vitest";
import { defineConfig } from "vitest/config";

export default defineConfig(({ mode }) => ({
  // Every test uses the cluster, and starts with the empty tables of the template.
  plugins: [trizone({ seed: ["../template.yaml"], region: "us-east-1" })],
  // #app is src, or fixed with `--mode fixed`. The tests pass with both.
  resolve: { alias: { "#app": fileURLToPath(new URL(mode === "fixed" ? "fixed" : "src", import.meta.url)) } },
  test: { fileParallelism: false, isolate: false },
}));
