// Notes and blocks what this process sends off the machine, as the Gate of pytest_trizone/explore/outside.py directs.

const children = require("node:child_process");
const dgram = require("node:dgram");
const { subscribe } = require("node:diagnostics_channel");
const { appendFileSync, readFileSync } = require("node:fs");
const { syncBuiltinESMExports } = require("node:module");
const net = require("node:net");
const path = require("node:path");
const { setImmediate } = require("node:timers");
const { currentStack } = require("./stacks.js");

const DIRECTORY = process.env.TRIZONE_GATE;
const LOOPBACK = /^((::ffff:)?127(\.\d+){3}|0\.0\.0\.0|::1?|(.*\.)?localhost)$/i;
const TO_HTTP_PROXY = /^(?:CONNECT |[A-Z]+ \w+:\/\/)(?:[^/@\s]*@)?(?:\[(\S+?)\]|([\w.-]+))(?::(\d+))?/;
const HEAD_BYTES_MAX = 512;
// Holds the port and the host of a connected datagram socket, or those to which a proxy leads a connection.
const PEER = Symbol("peer");

// The explorer replaces these. `file` returns the test file that is loaded, unless one of its tests is running.
const place = { file: () => "", isInTest: () => false };
// The options allowHosts and connect of trizone-test
let configured = { hosts: [], controlUrl: "" };
// By address, the name that was last resolved to it
const hostNames = new Map();
const readRules = () => JSON.parse(readFileSync(`${DIRECTORY}/rules`, "utf8"));
let rules = DIRECTORY && readRules();

const log = (entry) => appendFileSync(`${DIRECTORY}/log`, `${JSON.stringify(entry)}\n`);
const matches = (name, pattern) => RegExp(`^${pattern.replaceAll(".", "\\.").replaceAll("*", ".*")}$`, "i").test(name);

// `names` stand for one destination. Returns an error if that is blocked.
function check(names) {
  const urls = [configured.controlUrl, process.env.TRIZONE_TEST_ENDPOINTS, process.env.TRIZONE_DAX_ENDPOINTS].join(" ");
  const cluster = [...urls.replace(/[[\]]/g, "").matchAll(/:\/\/(?:[^/@\s]*@)?([\w.:-]+)/g)].map((match) => match[1]);
  const isAllowed = () =>
    [...rules.allowed, ...configured.hosts, ...cluster].some((one) => names.some((name) => matches(name, one)));
  try {
    rules = readRules();
    if (!isAllowed()) log({ names, file: place.file() });
  } catch {
    // The rules are being written, or the exploration has ended.
  }
  if (isAllowed() || !rules.blocks) return;
  return new Error(`Trizone's exploration has blocked ${names[0]}; to allow it, add ${rules.option}${names[0]}`);
}

const checkAddress = (port, address, name = hostNames.get(address) ?? address) =>
  !address || LOOPBACK.test(address) ? undefined : check([name, address, `${name}:${port}`, `${address}:${port}`]);

// Returns the port and the host that a chunk asks an HTTP or SOCKS proxy to contact, if any.
function proxiedTo(chunk) {
  const head = typeof chunk === "string" ? chunk : chunk.toString("latin1", 0, HEAD_BYTES_MAX);
  const [, address, name, port = 80] = TO_HTTP_PROXY.exec(head) ?? [];
  if (address ?? name) return [port, address ?? name];
  if (!head.startsWith("\x05\x01\x00") || chunk.length !== { 1: 10, 3: 7 + chunk[4], 4: 22 }[chunk[3]]) return;
  const bytes = chunk.subarray(4, -2);
  const host = { 1: bytes.join("."), 3: head.slice(5, -2), 4: bytes.toString("hex").replace(/.{4}(?!$)/g, "$&:") };
  return [chunk.readUInt16BE(chunk.length - 2), host[chunk[3]]];
}

function checkUse(socket) {
  const [port, host] = socket[PEER] ?? socket._parent?.[PEER] ?? [];
  return checkAddress(port, host) ?? checkAddress(socket.remotePort, socket.remoteAddress);
}

function checkProgram(command) {
  const [file, ...words] = command;
  const program = path.basename(file);
  if (program.endsWith("sh") && words[0] === "-c") {
    for (const part of words[1].split(/[;|\n`(]|(?<!>)&/)) if (part.trim()) checkProgram(part.trim().split(/\s+/));
    // A runner's own programs and workers are not the project's, and Node processes load this firewall.
  } else if (place.isInTest() || (program !== "node" && currentStack().lines.length)) {
    const name = program.startsWith("python") && words.includes("-m") ? words[words.indexOf("-m") + 1] : program;
    const error = check([`program:${name.replace(/[^\w.-]/g, "")}`]);
    if (error) throw error;
  }
}

// `intercept` gets the receiver and the arguments. If it returns anything, that replaces the call of the method.
function before(owner, method, intercept) {
  const original = owner[method];
  owner[method] = function (...args) {
    return intercept(this, ...args) ?? original.apply(this, args);
  };
}

function install() {
  before(net.Socket.prototype, "connect", (socket, ...args) => {
    const [first, second] = args.flat();
    const { host, port, path } = Object(first) === first ? first : { port: first, host: second, path: !Number(first) };
    if (path) return;
    if (!net.isIP(host)) {
      socket.on("lookup", (_error, address, _family, name) => {
        hostNames.set(address, name);
        const error = checkAddress(port, address);
        if (error) socket.destroy(error);
      });
      return;
    }
    const error = checkAddress(port, host);
    if (error) setImmediate(() => socket.destroy(error));
    return error && Object.assign(socket, { connecting: true });
  });
  for (const method of ["_write", "_writev"]) {
    before(net.Socket.prototype, method, (socket, data, ...others) => {
      if (!socket.connecting && !socket.remoteAddress) return;
      socket[PEER] = proxiedTo(method === "_write" ? data : data[0].chunk) ?? socket[PEER];
      const error = checkUse(socket);
      if (error) others.at(-1)(error);
      return error;
    });
  }
  // An HTTP/2 session writes in native code. Its connection was checked, so this only notes which test uses it.
  subscribe("http2.client.stream.created", (/** @type {any} */ { stream }) => checkUse(stream.session?.socket ?? {}));
  before(dgram.Socket.prototype, "connect", (socket, port, address) => void (socket[PEER] = [port, address]));
  before(dgram.Socket.prototype, "send", (socket, _message, ...args) => {
    const [port, address] = socket[PEER] ?? args.slice(args.length > 3 ? 2 : 0);
    const error = typeof address === "string" ? checkAddress(port, address) : undefined;
    if (error && typeof args.at(-1) === "function") setImmediate(args.at(-1), error);
    return error;
  });
  before(children.ChildProcess.prototype, "spawn", (_, { file, args }) => checkProgram([file, ...args.slice(1)]));
  for (const method of ["execSync", "execFileSync", "spawnSync"]) {
    before(children, method, (_, file, ...others) => {
      const words = [file, ...(Array.isArray(others[0]) ? others[0] : [])].map(String);
      checkProgram(method === "execSync" || others.at(-1)?.shell ? ["sh", "-c", words.join(" ")] : words);
    });
  }
  syncBuiltinESMExports();
  process[Symbol.for("trizone-test/allow")] = (hosts, controlUrl) => {
    configured = { hosts, controlUrl };
    if (hosts.length) log({ allow: hosts });
  };
}

if (DIRECTORY) install();

module.exports = { place };
