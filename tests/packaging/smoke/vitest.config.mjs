import { trizone } from "trizone-test/vitest";

export default { plugins: [trizone()] };
