// Reads the project's own lines from the stack.

const { createHook, executionAsyncResource } = require("node:async_hooks");
const path = require("node:path");
const { fileURLToPath } = require("node:url");

const ROOT = path.resolve(process.env.TRIZONE_EXPLORE_ROOT || ".");
const FRAME = /^\s+at (?:async )?(?:[^/]+ \()?((?:file:\/\/)?\/.+):(\d+):\d+\)?$/;
// Other names with dots are V8's guesses from the surrounding code.
const NAME = /^(?:(?:module\.)?exports\.)?([^.]+)$/;
const FRAMES_MAX = 50;
// The functions with which TypeScript, esbuild, Babel and SWC run `async` code for older targets
const HELPER =
  /^(?:var|function) _*(?:awaiter|generator|async|asyncGeneratorStep|async_?[tT]o_?[gG]enerator|ts_generator|regenerator\w*)\b.*(?:\n[ \t}].*)*/gm;

// By file: the first and the last line of each such function in the compiled code
const helpers = new Map();

// Keeps a compiler's helpers out of the stacks, where they would look like functions of the file.
function noteHelpers(file, code) {
  const lineAt = (offset) => code.slice(0, offset).split("\n").length;
  helpers.set(
    file,
    [...code.matchAll(HELPER)].map((match) => [match.index, match.index + match[0].length].map(lineAt)),
  );
}

function isOwn(site) {
  const [file, line] = [ownPath(site.getFileName()), site.getLineNumber()];
  return file && !helpers.get(file)?.some(([first, last]) => first <= line && line <= last);
}

// Returns the path from the project's root, or "" for a library or a part of Node.
function ownPath(place) {
  const file = place?.startsWith("file:") ? fileURLToPath(place) : place;
  const isInProject = file?.startsWith("/") && !file.includes("/node_modules/") && path.dirname(file) !== __dirname;
  return isInProject ? path.relative(ROOT, file) : "";
}

// Runs a function with another value of a member of Error.
function withSetting(name, value, run) {
  const usual = Error[name];
  Reflect.set(Error, name, value);
  try {
    return run();
  } finally {
    Reflect.set(Error, name, usual);
  }
}

// Capturing a stack is cheap, because V8 formats it only when it is first read.
const capture = () => withSetting("stackTraceLimit", FRAMES_MAX, () => new Error());
const read = (error, format) => withSetting("prepareStackTrace", format, () => error.stack);

// Returns `path:line in function` for each of the project's frames, innermost first.
function linesIn(stack, names = []) {
  const frames = stack.split("\n").slice(1);
  return frames.flatMap((frame, index) => {
    const [, place, line] = FRAME.exec(frame) ?? [];
    const name = (names.length === frames.length && NAME.exec(names[index] ?? "")?.[1]) || "<anonymous>";
    return ownPath(place) ? [`${ownPath(place)}:${line} in ${name}`] : [];
  });
}

// Lines come from the formatted stack, to which test frameworks and loaders apply their source maps. Names come from
// V8's call sites, because jest's formatter puts the name of the called function in their place.
function describe(error) {
  const format = Error.prepareStackTrace ?? ((_, sites) => ["", ...sites].join("\n    at "));
  return read(error, (_, sites) => {
    const own = sites.filter(isOwn);
    const names = own.map((site) => site.getFunctionName());
    return {
      lines: own.length ? linesIn(format(error, own), names) : [],
      isDirect: own.some((site) => !site.isAsync()),
      isPaginated: sites.some((site) => /^paginate[A-Z]/.test(site.getFunctionName()) && !own.includes(site)),
    };
  });
}

// By promise or other asynchronous resource: the stack at its creation, and the trace of what was running then
const traces = new WeakMap();

// A mapper such as dynamoose sends its request when the stack no longer shows the line that called it. From now on,
// stacks are kept for that case whenever `isWanted` returns true.
function keepTraces(isWanted) {
  createHook({
    init(_id, _type, _trigger, resource) {
      if (isWanted()) traces.set(resource, { error: capture(), parent: traces.get(executionAsyncResource()) });
    },
  }).enable();
}

// Returns the project's `lines` that have led here, and whether the request `isPaginated` by a library.
function currentStack() {
  try {
    const stacks = [describe(capture())];
    for (let trace = traces.get(executionAsyncResource()); trace && !stacks[0].isDirect; trace = trace.parent) {
      stacks.unshift(describe(trace.error));
    }
    const { lines } = stacks[0].isDirect ? stacks[0] : stacks.at(-1);
    return { lines, isPaginated: stacks.some((stack) => stack.isPaginated) };
  } catch {
    // The program formats stacks in its own way, so the request is sent without a line.
    return { lines: [] };
  }
}

// The innermost file of the project. This is much faster than `currentStack`.
const callingFile = () => ownPath(read(capture(), (_, sites) => sites.map((site) => site.getFileName())).find(ownPath));

module.exports = { callingFile, currentStack, keepTraces, linesIn, noteHelpers, ownPath };
