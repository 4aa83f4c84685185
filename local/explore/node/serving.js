// Makes each request to a node:http server in this process a call, as with supertest.

const http = require("node:http");
const { Duplex } = require("node:stream");
const zlib = require("node:zlib");

// Only this much of a response's body is kept.
const BODY_BYTES_MAX = 1 << 20;
const DECODERS = {
  br: zlib.brotliDecompressSync,
  deflate: zlib.unzipSync,
  gzip: zlib.unzipSync,
  zstd: zlib.zstdDecompressSync,
};
// The copies of calls, by the connection that carries their request
const copies = new WeakMap();

// Resolves to the body of a request, and leaves it for the application to read.
function bodyOf(request) {
  const chunks = [];
  const push = request.push;
  return new Promise((resolve) => {
    request.push = (chunk) => {
      push.call(request, chunk);
      if (chunk) chunks.push(chunk);
      else resolve(Buffer.concat(chunks));
      // Otherwise the server would wait for the application to read.
      return true;
    };
  });
}

// Sends a request again, through a connection in memory.
function sendCopy(call, server, request, body) {
  const { method, url, rawHeaders, socket } = request;
  const connection = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  const { localAddress, localPort, remoteAddress, remotePort } = socket;
  const ignore = () => connection;
  Object.assign(connection, { localAddress, localPort, remoteAddress, remotePort, address: () => socket.address() });
  Object.assign(connection, { setKeepAlive: ignore, setNoDelay: ignore, setTimeout: ignore });
  const headers = rawHeaders
    .flatMap((name, at) => (at % 2 ? [] : `${name}: ${rawHeaders[at + 1]}`))
    .map((header) => header.replace(/^transfer-encoding:.*/i, `Content-Length: ${body.length}`));
  copies.set(connection, call);
  call.over.then(() => connection.destroy());
  server.emit("connection", connection);
  connection.push(
    Buffer.concat([Buffer.from([`${method} ${url} HTTP/1.1`, ...headers, "", ""].join("\r\n"), "latin1"), body]),
  );
}

// Returns a response's body as the client reads it. Compression would hide the ids and page tokens in it.
function textOf(response, bytes) {
  // `getHeader` misses the headers that were only passed to `writeHead`.
  const encoding = response.getHeader("content-encoding") ?? /^content-encoding: (\w+)/im.exec(response._header)?.[1];
  try {
    return String(DECODERS[encoding]?.(bytes, { maxOutputLength: BODY_BYTES_MAX }) ?? bytes);
  } catch {
    // The body is too long, or is not what its header says.
    return String(bytes);
  }
}

// Runs `handle` as a call that ends with its response.
function serve(call, request, response, handle) {
  call.isRepeatable = true;
  call.abort = (error) => {
    call.end({ error });
    if (!response.writableEnded) response.destroy();
  };
  const emit = request.emit;
  // The events of the body would come in the context of the connection.
  request.emit = (...args) => call.run(() => emit.apply(request, args));
  const chunks = [];
  let size = 0;
  for (const method of ["write", "end"]) {
    const original = response[method];
    response[method] = (...args) => {
      if (typeof args[0] !== "function" && size < BODY_BYTES_MAX) {
        chunks.push(Buffer.from(args[0] ?? ""));
        size += chunks.at(-1).length;
      }
      if (method === "end") {
        const [{ statusCode }, body] = [response, textOf(response, Buffer.concat(chunks))];
        call.end({ value: { statusCode, headers: response.getHeaders(), body } }, statusCode < 400);
      }
      return original.apply(response, args);
    };
  }
  response.on("close", () => call.end({ error: { name: "ConnectionClosed" } }));
  return call.run(handle);
}

// `onCall` is that of explorer.js. `onDelivery` runs the handler for the records of a stream trigger.
function watchServers(onCall, onDelivery) {
  const prototype = /** @type {any} */ (http.Server.prototype);
  const emit = prototype.emit;
  prototype.emit = function (...args) {
    const [event, request, response] = args;
    const handle = () => emit.apply(this, args);
    if (event !== "request" || !(request instanceof http.IncomingMessage)) return handle();
    if (request.headers["user-agent"] === "trizone-trigger") return onDelivery(handle);
    if (copies.has(request.socket)) return serve(copies.get(request.socket), request, response, handle);
    const start = (call) => {
      if (call?.channel) return body.then((bytes) => sendCopy(call, this, request, bytes));
      return call ? serve(call, request, response, handle) : handle();
    };
    const { method, url } = request;
    const result = onCall({ name: method?.replace("-", "_"), httpRequest: `${method} ${url?.split("?")[0]}` }, start);
    // A request that has to wait may be the one that is copied.
    const body = result instanceof Promise ? bodyOf(request) : Promise.resolve();
    return true;
  };
}

module.exports = { watchServers };
