// Owns the `trizone test-cluster` process of one worker. That process ends when its standard input closes, so it
// cannot outlive its owner.

const { spawn } = require("node:child_process");
const { createInterface } = require("node:readline");
const { TrizoneError } = require("./errors.js");

/** @typedef {{ control_url: string, ca_file: string }} Address */

const START_TIMEOUT_MS = 120_000;
const STDERR_KEPT = 2000;
const INSTALL =
  "install it with `uv tool install --python 3.14 SOURCE` or `pipx install --python python3.14 SOURCE`, " +
  "where SOURCE is a clone of Trizone's repository or its git+ URL. Or run the container trizone-single with " +
  "ports 8000 and 8999 published, and set TRIZONE_CONNECT=http://127.0.0.1:8999";

/** @param {string[]} flags */
function start(flags) {
  // The cluster sets the endpoint for its own children, such as the functions of triggers.
  const env = { ...process.env, NO_TRIZONE: "1" };
  const child = spawn("trizone", ["test-cluster", ...flags], { windowsHide: true, env });
  /** @type {any[]} */
  const handles = [child, child.stdin, child.stdout, child.stderr];
  const closed = new Promise((resolve) => child.on("close", resolve));
  let stderr = "";
  child.stderr.on("data", (data) => (stderr = (stderr + data).slice(-STDERR_KEPT)));
  const timer = setTimeout(() => child.kill(), START_TIMEOUT_MS);
  /** @type {Promise<Address>} */
  const ready = new Promise((resolve, reject) => {
    child.on("error", (/** @type {NodeJS.ErrnoException} */ { code }) => {
      const cause = code === "ENOENT" ? "is not on the PATH" : `cannot be run (${code})`;
      reject(new TrizoneError(`the command trizone ${cause}`, INSTALL));
    });
    closed.then((status) => {
      const cause = child.killed ? `took over ${START_TIMEOUT_MS / 1000} s` : `ended with ${status ?? "a signal"}`;
      reject(new TrizoneError(`trizone test-cluster ${cause}: ${stderr.trim()}`));
    });
    createInterface(child.stdout).once("line", (line) => {
      try {
        const { error, hint, status, ...address } = JSON.parse(line);
        error ? reject(new TrizoneError(error, hint, status)) : resolve(address);
      } catch {
        reject(new TrizoneError("the command trizone on the PATH is not Trizone's server", INSTALL));
      }
    });
  }).finally(() => {
    clearTimeout(timer);
    for (const handle of handles) handle.unref();
  });
  async function stop() {
    for (const handle of handles) handle.ref();
    child.stdin.destroy();
    await closed;
  }
  return { key: JSON.stringify(flags), ready, stop };
}

class Server {
  /** @type {ReturnType<typeof start> | undefined} */
  #running;

  /** The worker's cluster. It is replaced if `isBroken`. @param {string[]} flags @param {boolean} isBroken */
  async address(flags, isBroken) {
    if (isBroken || this.#running?.key !== JSON.stringify(flags)) {
      const previous = this.#running;
      const next = (this.#running = start(flags));
      // Stopping the old cluster last keeps its ports from being given to the new one.
      await next.ready.catch(() => this.stop());
      await previous?.stop();
      return next.ready;
    }
    return this.#running.ready;
  }

  async stop() {
    const running = this.#running;
    this.#running = undefined;
    await running?.stop();
  }
}

module.exports = { Server };
