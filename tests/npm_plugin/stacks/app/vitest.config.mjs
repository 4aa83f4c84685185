import { trizone } from "trizone-test/vitest";

export default { plugins: [trizone({ seed: ["tables.json"] })], test: { globals: true } };
