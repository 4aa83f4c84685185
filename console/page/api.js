// The client of the router's API: one stream of snapshots, and requests that carry the console token.

import { byId } from "./dom.js";

const token = document.querySelector('meta[name="console-token"]').getAttribute("content");
export const OWN_REGION = document.querySelector('meta[name="own-region"]').getAttribute("content");

export class ApiError extends Error {
  // `reasons` names the limits that a throttled request exceeded.
  constructor(status, code, message, reasons = []) {
    super(message);
    this.status = status;
    this.code = code;
    this.reasons = reasons;
  }
}

const regionHeader = (region) => (region ? { "X-Trizone-Region": region } : {});

async function post(path, body, headers) {
  try {
    const response = await fetch(path, {
      method: "POST",
      headers: { "Content-Type": "application/json", "X-Trizone-Console": token, ...headers },
      body: JSON.stringify(body),
    });
    return { response, text: await response.text() };
  } catch {
    throw new ApiError(0, "NoConnection", "Cannot connect to the router.");
  }
}

// Runs a DynamoDB operation. Throws an ApiError with DynamoDB's error code and message.
export async function dynamodb(operation, request, region) {
  const began = performance.now();
  const { response, text } = await post(`/api/dynamodb/${operation}`, request, regionHeader(region));
  const value = text ? JSON.parse(text) : {};
  if (!response.ok) {
    const code = (value.__type ?? "Refused").split("#").at(-1);
    const reasons = value.ThrottlingReasons ?? value.throttlingReasons;
    throw new ApiError(response.status, code, value.message ?? value.Message ?? value.error ?? "", reasons);
  }
  return { value, tookMs: performance.now() - began, servedBy: response.headers.get("X-Trizone-Served-By") };
}

// Returns a function that runs operations in one region and resolves to their responses.
export const callsIn = (region) => async (operation, request) => (await dynamodb(operation, request, region)).value;

export async function tableNames(region) {
  const names = [];
  let start;
  do {
    const { value } = await dynamodb("ListTables", { ExclusiveStartTableName: start }, region);
    names.push(...value.TableNames);
    start = value.LastEvaluatedTableName;
  } while (start);
  return names;
}

// These four return what `trizone backup`, `region`, `transactions` and `trigger` print with --json.
export const backups = () => report("/api/backups");
export const regions = () => report("/api/regions");
export const transactions = () => report("/api/transactions");
export const triggers = () => report("/api/triggers");

export const hotKeys = (request, region) => report("/api/keys", request, region);
export const raft = (partition) => report("/api/raft", { partition });
export const requests = (request) => report("/api/requests", request);
export const throttling = () => report("/api/throttling");
export const setThrottling = (request) => report("/api/throttle", request);
export const splitPartition = (request) => report("/api/split", request);
export const dax = () => report("/api/dax");
export const flushDax = () => report("/api/dax-flush");
export const encryption = () => report("/api/encryption");
export const setLoad = (perS) => report("/api/load", { per_s: perS });
export const setLink = (change) => report("/api/links", change);

export const signIn = (code) => report("/api/sign-in", { code });
export const signOut = () => report("/api/sign-out");

export async function session() {
  const response = await fetch("/api/session");
  const value = await response.json();
  if (!response.ok) throw new ApiError(response.status, "Refused", value.error);
  return value;
}

// The message that a view shows when its report could not be refreshed.
export const failureText = (error) =>
  error.status === 403 ? error.message : `Showing the last known state. ${error.message}`;

async function report(path, request = {}, region = "") {
  const { response, text } = await post(path, request, regionHeader(region));
  const value = JSON.parse(text);
  if (!response.ok) throw new ApiError(response.status, "Refused", value.error);
  return value;
}

// Injects a fault. Resolves to each node's error, or "" if the node accepted the request.
export async function injectFault(request, faultToken) {
  const { response, text } = await post(
    "/api/faults",
    request,
    faultToken ? { "X-Trizone-Fault-Token": faultToken } : {},
  );
  const value = JSON.parse(text);
  if (!response.ok) throw new ApiError(response.status, "Refused", value.error);
  return value.nodes;
}

// Calls `show` with each snapshot while the page is visible. A hidden page releases its connection. `checkSession`
// determines whether a stream was refused because of the signed-in principal.
export function watchCluster(show, checkSession) {
  let stream = null;
  let processId = null;
  let isRefused = false;
  const trouble = byId("trouble");

  function open() {
    if (stream || isRefused || document.hidden) return;
    stream = new EventSource("/api/state");
    stream.onmessage = (event) => {
      const snapshot = JSON.parse(event.data);
      // The router has restarted, so this page's token is no longer valid.
      if (processId && processId !== snapshot.process) location.reload();
      processId = snapshot.process;
      trouble.hidden = true;
      show(snapshot);
    };
    stream.onerror = () => {
      trouble.textContent = "Lost the connection to the router. This page shows the last known state. Reconnecting…";
      trouble.hidden = false;
      byId("top").dataset.state = "bad";
      byId("headline").textContent = "the state of the cluster is unknown";
      // The browser does not reconnect after an error status.
      if (stream?.readyState === EventSource.CLOSED) {
        close();
        checkSession().then((state) => {
          isRefused = state !== "signed in";
          setTimeout(open, 1000);
        });
      }
    };
  }

  function close() {
    stream?.close();
    stream = null;
  }

  document.addEventListener("visibilitychange", () => (document.hidden ? close() : open()));
  open();
}
