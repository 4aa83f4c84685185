// Turns the names and descriptions in the table of faults into the plain words of the console's form. Pure.

const LABELS = {
  victim: "Target",
  to: "Other end",
  only: "Links to",
  for: "Duration",
  ms: "Delay",
  percent: "Frames dropped",
  loss_percent: "Frames dropped",
  bytes_per_s: "Bandwidth",
  offset_ms: "Clock offset",
  drift_ppm: "Clock drift",
  skip: "Requests to skip",
  count: "Number of faults",
  skip_writes: "Writes seen",
  entries: "Unprocessed entries",
  error: "Error code",
  close: "Close the connection",
};
/** @type {[RegExp, string][]} */
const UNITS = [
  [/^for$/, "seconds"],
  [/(^|_)ms$/, "ms"],
  [/percent$/, "%"],
  [/^bytes_per_s$/, "bytes/s"],
  [/_ppm$/, "ppm"],
  [/^probability$/, "0 to 1"],
];

export const spaced = (name) => name.replace(/[-_]/g, " ");
export const labelOf = (name) => LABELS[name] ?? name[0].toUpperCase() + spaced(name.slice(1).replace(/_ms$/, ""));

export function labelWithUnit(name) {
  const unit = UNITS.find(([pattern]) => pattern.test(name));
  return unit ? `${labelOf(name)} (${unit[1]})` : labelOf(name);
}

// Rewrites a description or an error of `fault`, which is written for the command line, to use the form's labels.
export function plainText(text, { parameters }) {
  const choices = parameters.flatMap((parameter) => parameter.choices);
  return text
    .replaceAll("the victim", "the target")
    .replace(/^([a-z, -]+): /, (all, kinds) =>
      kinds.split(", ").every((kind) => choices.includes(kind)) ? `For ${spaced(kinds)}: ` : all,
    )
    .replace(/`([^`]*)`|\w+_\w+/g, (all, code) => {
      if (parameters.some(({ name }) => name === (code ?? all))) return `“${labelOf(code ?? all)}”`;
      return code === undefined ? all : `“${code}”`;
    });
}
