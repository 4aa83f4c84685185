// Formats numbers, times and lists for display. Pure.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const fine = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export const count = (value) => (value >= 100 ? whole : fine).format(value);

export function milliseconds(value) {
  if (value === null || value === undefined) return "–";
  if (value < 1000) return `${count(value)} ms`;
  return `${fine.format(value / 1000)} s`;
}

export function bytes(value) {
  const power = Math.min(3, Math.floor(Math.log2(value || 1) / 10));
  return `${count(value / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

export function duration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return `${Math.round(seconds / 3600)} h`;
}

export const clock = (atMs) => new Date(atMs).toLocaleTimeString("en-GB");

// Formats a local time in the form that `trizone backup restore --at` accepts.
export const moment = (atMs) => (atMs ? new Date(atMs).toLocaleString("sv-SE") : "–");

// The time of day, with the date unless it is today.
export const when = (atMs) =>
  new Date(atMs).toDateString() === new Date().toDateString() ? clock(atMs) : moment(atMs);

export const DEFAULT_REGION = "us-east-1";

export function tableName(arn) {
  const [region, name] = [arn.split(":")[3], arn.split("/")[1]];
  return region === DEFAULT_REGION ? name : `${name} (${region})`;
}

export function plural(number, one, many = `${one}s`) {
  return `${whole.format(number)} ${number === 1 ? one : many}`;
}

export function listed(names) {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

export const cut = (text, charactersMax) => (text.length > charactersMax ? `${text.slice(0, charactersMax)}…` : text);

// An error of the service has a code. A throttled request also has reasons, each with the ARN of a table or index.
export function errorText({ code, message, reasons = [] }) {
  const text = code ? `${code}: ${message}` : message;
  if (!reasons.length) return text;
  const limits = reasons.map(({ reason, resource }) => `${reason} on ${resource.slice(resource.indexOf("/") + 1)}`);
  return `The request was throttled (${listed(limits)}). The Capacity view shows why. ${text}`;
}

export const partitionName = (id) => (id === 0 ? "catalog" : `partition ${id}`);
