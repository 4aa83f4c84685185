// Reads the project's own lines from the stack.

const path = require("node:path");
const { fileURLToPath } = require("node:url");

const ROOT = path.resolve(process.env.TRIZONE_EXPLORE_ROOT || ".");
const FRAME = /^\s+at (?:async )?(?:[^/]+ \()?((?:file:\/\/)?\/.+):(\d+):(\d+)\)?$/;
// Other names with dots are V8's guesses from the surrounding code.
const NAME = /^(?:(?:module\.)?exports\.)?([^.]+)$/;
const FRAMES_MAX = 50;

// Returns the path from the project's root, or "" for a library or a part of Node.
function ownPath(place) {
  const file = place?.startsWith("file:") ? fileURLToPath(place) : place;
  const isOwn = file?.startsWith("/") && path.dirname(file) !== __dirname && !file.includes("/node_modules/");
  return isOwn ? path.relative(ROOT, file) : "";
}

// Returns the stack, formatted by `format` or else by the program's own formatter.
function capture(format = Error.prepareStackTrace) {
  const { stackTraceLimit, prepareStackTrace } = Error;
  try {
    Object.assign(Error, { stackTraceLimit: FRAMES_MAX, prepareStackTrace: format });
    return new Error().stack;
  } finally {
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
    Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  }
}

// Returns `path:line in function` and the column of each of the project's frames, innermost first.
function framesIn(stack, names = []) {
  return stack
    .split("\n")
    .slice(1)
    .flatMap((frame, index) => {
      const [, place, line, column] = FRAME.exec(frame) ?? [];
      const name = NAME.exec(names[index] ?? "")?.[1] ?? "<anonymous>";
      return ownPath(place) ? [{ line: `${ownPath(place)}:${line} in ${name}`, column }] : [];
    });
}

// Lines come from the formatted stack, to which test frameworks and loaders apply their source maps. Names come from
// V8's call sites, because jest's formatter puts the name of the called function in their place.
function currentStack() {
  try {
    const [stack, names] = [capture(), capture((_, sites) => sites.map((site) => site.getFunctionName()))];
    const frames = framesIn(stack, names.length === stack.split("\n").length - 1 ? names : []);
    return { frames, isPaginated: /\bpaginate[A-Z]\w* .*node_modules/.test(stack) };
  } catch {
    // The program formats stacks in its own way, so the request is sent without a line.
    return { frames: [] };
  }
}

// The innermost file of the project. This is much faster than `currentStack`.
const callingFile = () => ownPath(capture((_, sites) => sites.map((site) => site.getFileName())).find(ownPath));

module.exports = { callingFile, currentStack, framesIn, ownPath };
