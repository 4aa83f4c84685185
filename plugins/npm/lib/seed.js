// Reads seed files for a cluster that may be on another machine. It selects the same files as `trizone seed`.

const { readdir, readFile, stat } = require("node:fs/promises");
const path = require("node:path");
const { TrizoneError } = require("./errors.js");

const ENDING = /\.(json|jsonl|ndjson|yaml|yml|csv|tsv|template)(\.gz|\.zst)?$/i;
const FILES_MAX = 1000;
// In Base64, this is the limit of a request.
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

/** The `seed` argument of `reset`. @param {string[]} paths */
async function readSeed(paths) {
  let [count, bytes] = [0, 0];
  const seed = [];
  for (const given of paths) {
    /** @type {Record<string, string>} */
    const files = {};
    try {
      for await (const file of (await stat(given)).isDirectory() ? filesIn(given) : [given]) {
        const info = await stat(file);
        if (!info.isFile()) throw new Error(`${file} is not a regular file`);
        if (++count > FILES_MAX || (bytes += info.size) > BYTES_MAX) {
          throw new Error(`at most ${FILES_MAX} files and ${BYTES_MAX >> 20} MiB can be sent to a running cluster`);
        }
        // The directory's own name is kept, because it can name a table.
        files[path.relative(path.dirname(given), file).replaceAll(path.sep, "/")] = await readFile(file, "base64");
      }
      if (!Object.keys(files).length) throw new Error("the directory has no JSON, YAML or CSV files");
    } catch (error) {
      throw new TrizoneError(`${given}: cannot read the seed: ${/** @type {Error} */ (error).message}`);
    }
    seed.push(files);
  }
  return seed;
}

module.exports = { readSeed };
