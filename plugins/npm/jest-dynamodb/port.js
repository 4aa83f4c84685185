// Shares the preset's port with a DynamoDB server that is already there, and with other jest runs.
//
// The runs on one port have a directory, with a file `PID.run` for each run and a file `*.table` with the name and
// creation time of each table that they created. Only those tables are deleted, and only while no run is using them.

const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } = require("node:fs");
const http = require("node:http");
const net = require("node:net");
const { tmpdir } = require("node:os");
const path = require("node:path");
const { json } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");
const { TrizoneError } = require("../lib/errors.js");

const TIMEOUT_MS = 30_000;
const POLL_MS = 50;

/** @param {number} pid */
function isOtherProcess(pid) {
  try {
    return pid !== process.pid && process.kill(pid, 0);
  } catch {
    return false;
  }
}

class Port {
  /** @param {any} config that of jest-dynamodb, whose defaults these are */
  constructor({ port = 8000, hostname = "localhost", clientConfig }) {
    this.address = { port, host: hostname };
    this.url = `http://${net.isIPv6(hostname) ? `[${hostname}]` : hostname}:${port}`;
    // Unless a server has one shared database, these determine which tables a client sees.
    this.region = typeof clientConfig?.region === "string" ? clientConfig.region : "local-env";
    this.key = clientConfig?.credentials?.accessKeyId ?? "fakeMyKeyId";
    this.directory = path.join(tmpdir(), `jest-trizone-${process.getuid?.()}-${encodeURIComponent(this.url)}`);
  }

  /** The environment variables that keep a client without settings from reaching AWS. */
  get variables() {
    return {
      AWS_ENDPOINT_URL_DYNAMODB: this.url,
      AWS_ENDPOINT_URL_DYNAMODB_STREAMS: this.url,
      AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false",
      TRIZONE_TEST_ENDPOINTS: new URL(this.url).origin,
      AWS_REGION: this.region,
      AWS_ACCESS_KEY_ID: this.key,
      AWS_SECRET_ACCESS_KEY: "fakeSecretAccessKey",
      AWS_PROFILE: null,
      AWS_SESSION_TOKEN: null,
    };
  }

  async isTaken() {
    const socket = net.connect({ ...this.address, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const connected = await once(socket, "connect").catch(() => false);
    socket.destroy();
    return Boolean(connected);
  }

  /** Joins the runs that use the port's server, and creates the tables that it lacks. @param {any[]} tables */
  async join(tables) {
    await this.#call("ListTables", {}).catch((error) => {
      const hint = "stop that program, or set another port in jest-dynamodb-config.js";
      throw new TrizoneError(`the program at ${this.url} is not a usable DynamoDB server: ${error.message}`, hint);
    });
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    // Jest skips its teardown after Ctrl-C.
    await this.leave();
    this.#record(`${process.pid}.run`, {});
    try {
      for (const table of tables) await this.#create(table);
    } catch (error) {
      await this.leave();
      throw error;
    }
  }

  /** The last run to leave deletes the tables of all. */
  async leave() {
    if (this.#otherRuns().length) return;
    for (const file of this.#files(".table")) {
      try {
        const { TableName, CreationDateTime } = JSON.parse(readFileSync(file, "utf8"));
        const isOwn = (/** @type {any} */ table) => table && table.CreationDateTime === CreationDateTime;
        if (isOwn(await this.#describe(TableName))) await this.#call("DeleteTable", { TableName });
        await this.#waitUntil(TableName, (table) => !isOwn(table));
        rmSync(file, { force: true });
      } catch (/** @type {any} */ error) {
        console.warn(`trizone: cannot delete a table at ${this.url}: ${error.message}`);
      }
    }
  }

  /** Waits until no other run is using this run's cluster. */
  async outlastOthers() {
    const runs = this.#otherRuns();
    if (runs.length) console.warn(`trizone: waiting for the jest runs that also use ${this.url} (process ${runs})`);
    while (this.#otherRuns().length) await sleep(POLL_MS);
  }

  /** @param {any} table */
  async #create({ items, ...definition }) {
    const { TableName, BillingMode, GlobalSecondaryIndexes: indexes } = definition;
    // As in a seed, tolerate what DynamoDB Local tolerates.
    const ignored = [
      BillingMode === "PAY_PER_REQUEST" && "ProvisionedThroughput",
      !indexes?.length && "GlobalSecondaryIndexes",
    ];
    const request = JSON.stringify(definition, (name, value) =>
      ignored.includes(name) ? undefined : (value ?? undefined),
    );
    const created = await this.#call("CreateTable", JSON.parse(request), "ResourceInUseException");
    if (created) this.#record(`${randomUUID()}.table`, created.TableDescription);
    else console.warn(`trizone: the table ${TableName} already exists at ${this.url}, and is used with its items`);
    await this.#waitUntil(TableName, (table) => table?.TableStatus !== "CREATING");
    for (const Item of created ? items : []) await this.#call("PutItem", { TableName, Item });
  }

  /** @param {string} name @param {object} content */
  #record(name, content) {
    writeFileSync(path.join(this.directory, name), JSON.stringify(content), { flag: "wx" });
  }

  /** @param {string} ending */
  #files(ending) {
    const names = existsSync(this.directory) ? readdirSync(this.directory) : [];
    return names.filter((name) => name.endsWith(ending)).map((name) => path.join(this.directory, name));
  }

  /** Removes the files of this run and of those that were killed, and returns the process ids of the rest. */
  #otherRuns() {
    return this.#files(".run").flatMap((file) => {
      const pid = parseInt(path.basename(file), 10);
      if (isOtherProcess(pid)) return [pid];
      rmSync(file, { force: true });
      return [];
    });
  }

  /** @param {string} TableName */
  async #describe(TableName) {
    return (await this.#call("DescribeTable", { TableName }, "ResourceNotFoundException"))?.Table;
  }

  /** @param {string} name @param {(table: any) => boolean} isReady */
  async #waitUntil(name, isReady) {
    for (const deadline = Date.now() + TIMEOUT_MS; !isReady(await this.#describe(name)); await sleep(POLL_MS)) {
      if (Date.now() > deadline) throw new TrizoneError(`timed out waiting for the table ${name} at ${this.url}`);
    }
  }

  /**
   * Local servers need the members of a signature, but do not verify it.
   * @param {string} operation @param {any} input @param {string} [expected] an error for which the result is undefined
   */
  async #call(operation, input, expected) {
    const date = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const scope = `${this.key}/${date.slice(0, 8)}/${this.region}/dynamodb/aws4_request`;
    const headers = {
      Authorization: `AWS4-HMAC-SHA256 Credential=${scope}, SignedHeaders=host, Signature=${"0".repeat(64)}`,
      "Content-Type": "application/x-amz-json-1.0",
      "X-Amz-Date": date,
      "X-Amz-Target": `DynamoDB_20120810.${operation}`,
    };
    const options = { method: "POST", headers, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const [response] = await once(http.request(this.url, options).end(JSON.stringify(input)), "response");
    const body = Object(await json(response).catch(() => {}));
    if (response.statusCode === 200 && (operation !== "ListTables" || body.TableNames)) return body;
    if (expected && body.__type?.endsWith(expected)) return undefined;
    const cause = body.message ?? body.Message ?? `unexpected response with status ${response.statusCode}`;
    throw new TrizoneError(`${operation} ${input.TableName ? `of ${input.TableName} ` : ""}failed: ${cause}`);
  }
}

module.exports = { Port };
