// Reads seed files for a cluster that may be on another machine. It selects the same files as `trizone seed`.

const { readdir, readFile, stat } = require("node:fs/promises");
const path = require("node:path");
const { TrizoneError } = require("./errors.js");

const ENDING = /\.(json|jsonl|ndjson|yaml|yml|csv|tsv|template|tf)(\.gz|\.zst)?$/i;
// Other files, such as private keys, are never sent.
const REFERENCED = /\.(json|ya?ml|tf|tofu|tfvars|[cm]?js|ts)$/;
const SERVICE = /^\ufeff?service\s*:|"service"\s*:/m;
const FILE = /\bfile\(([^()\n]{1,1000})\)/g;
// The lists of item files in the settings of serverless-dynamodb.
const SOURCES = /\b(?:raw)?sources"?:\s*(\[[^[\]]*\]|(?:- .*\.json.*\s*)+)/g;
const JSON_NAME = /(?:\$\{[^{}]*\}|[\p{L}\w./@-]){1,1000}\.json/gu;
const INNERMOST_VARIABLE = /\$\{[^{}]*\}/;
const MODULE_FILES = ["*.tf", "*.tf.json", "*.tofu", "terraform.tfvars*", "*.auto.tfvars*"];
const FILES_MAX = 1000;
// After Base64 encoding, this reaches the size limit of a request.
const BYTES_MAX = 48 << 20;

/** @param {string} directory @returns {AsyncGenerator<string>} */
async function* filesIn(directory) {
  const entries = await readdir(directory, { withFileTypes: true });
  // The output of `cdk synth` also contains manifests, and the code of functions.
  const isCdk = entries.some((entry) => entry.name === "cdk.out" && !entry.isDirectory());
  for (const entry of entries.filter(({ name }) => !name.startsWith("."))) {
    const file = path.join(directory, entry.name);
    if (!entry.isDirectory()) {
      if ((isCdk ? /^cdk\.out$|\.template\.json$/ : ENDING).test(entry.name)) yield file;
    } else if (!isCdk || entry.name.startsWith("assembly-")) yield* filesIn(file);
  }
}

/** The paths that match, where * is any text. @param {string} pattern @returns {Promise<string[]>} */
async function matches(pattern) {
  if (!pattern.includes("*")) return [pattern];
  const literals = path.basename(pattern).split(/\*+/);
  const name = new RegExp(`^${literals.map((text) => text.replace(/[^\w]/g, "\\$&")).join(".*")}$`);
  const found = [];
  for (const directory of await matches(path.dirname(pattern))) {
    const names = (await readdir(directory).catch(() => [])).filter((one) => literals[0] || !one.startsWith("."));
    found.push(...names.filter((one) => name.test(one)).map((one) => path.join(directory, one)));
  }
  return found;
}

/**
 * The files that a Terraform file or a Serverless Framework service refers to, each with the service's directory.
 * @param {string} file @param {Buffer} content @param {string} service
 * @returns {AsyncGenerator<[string, string]>}
 */
async function* references(file, content, service) {
  if (!service && !/\.(ya?ml|tf)$/.test(file) && path.basename(file) !== "serverless.json") return;
  // biome-ignore lint/suspicious/noTemplateCurlyInString: this is Terraform's syntax
  const text = content.toString().replaceAll("${path.module}", ".");
  const names = [...text.matchAll(FILE)].map((match) => match[1].trim().replace(/^['"]|['"]$/g, ""));
  if (file.endsWith(".tf")) {
    const modules = [...text.matchAll(/\bsource\s*=\s*"(\.\.?\/[^"]*)"/g)];
    names.push(...MODULE_FILES, ...modules.map((match) => `${match[1]}/*.tf`));
  } else if (service || SERVICE.test(text)) service ||= path.dirname(file);
  else return;
  if (service) names.push(...(text.match(SOURCES)?.join(" ").match(JSON_NAME) ?? []));
  for (let name of names) {
    while (INNERMOST_VARIABLE.test(name)) name = name.replace(INNERMOST_VARIABLE, "*");
    for (const match of await matches(path.resolve(service || path.dirname(file), name))) {
      if (REFERENCED.test(match) && (await stat(match).catch(() => undefined))?.isFile()) yield [match, service];
    }
  }
}

/** The `seed` argument of `reset`. @param {string[]} paths */
async function readSeed(paths) {
  let [count, bytes] = [0, 0];
  const seed = [];
  for (const given of paths.map((one) => path.resolve(one))) {
    /** @type {Map<string, Buffer>} */
    const contents = new Map();
    /** Keyed by file and service, so that a cycle ends. @type {Map<string, [string, string]>} */
    const pending = new Map();
    /** @param {string} file */
    const read = async (file) => {
      const info = await stat(file);
      if (!info.isFile()) throw new Error(`${file} is not a regular file`);
      if (++count > FILES_MAX || (bytes += info.size) > BYTES_MAX) {
        throw new Error(`at most ${FILES_MAX} files and ${BYTES_MAX >> 20} MiB can be sent to a running cluster`);
      }
      const content = await readFile(file);
      contents.set(file, content);
      return content;
    };
    try {
      for await (const file of (await stat(given)).isDirectory() ? filesIn(given) : [given]) {
        await read(file);
        pending.set(`${file},`, [file, ""]);
      }
      const own = contents.size;
      if (!own) throw new Error("the directory has no JSON, YAML, CSV or Terraform files");
      for (const [file, service] of pending.values()) {
        for await (const entry of references(file, contents.get(file) ?? (await read(file)), service)) {
          pending.set(String(entry), entry);
        }
      }
      // The directory's own name is kept, because it can name a table.
      let root = path.dirname(given);
      const nameOf = (/** @type {string} */ file) => path.relative(root, file).replaceAll(path.sep, "/");
      while ([...contents.keys()].some((file) => nameOf(file).startsWith("../"))) root = path.dirname(root);
      const files = Object.fromEntries([...contents].map(([file, data]) => [nameOf(file), data.toString("base64")]));
      seed.push(contents.size === own ? files : { path: nameOf(given), files });
    } catch (error) {
      throw new TrizoneError(`${given}: cannot read the seed: ${/** @type {Error} */ (error).message}`);
    }
  }
  return seed;
}

/** @type {Set<string>} */
const shownWarnings = new Set();

/**
 * Shows each warning of a reset once. Throws if the tables differ from those that these environments would give.
 * @param {{warnings?: string[], unset_variables?: string[]}} report @param {NodeJS.ProcessEnv[]} environments
 */
function checkReport({ warnings = [], unset_variables = [] }, environments) {
  for (const warning of warnings.filter((one) => !shownWarnings.has(one))) {
    shownWarnings.add(warning);
    console.warn(`trizone: ${warning}`);
  }
  const name = unset_variables.find((one) => environments.some((env) => env[one] !== undefined));
  if (name === undefined) return;
  throw new TrizoneError(
    `the seed depends on the environment variable ${name}, which is set here but not for the cluster`,
    `add ${name.replace(/^TF_VAR_/, "")} to the option seedParameters`,
  );
}

module.exports = { checkReport, readSeed };
