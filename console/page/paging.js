// Reads that span several pages, and retries of requests that are safe to repeat. Pure: requests and waits are passed in.

const ATTEMPTS_MAX = 10;
const FIRST_BACKOFF_MS = 100;
const BACKOFF_MS_MAX = 3000;
const THROTTLED = ["ProvisionedThroughputExceededException", "RequestLimitExceeded", "ThrottlingException"];

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// Whether the same request may succeed later, for example after a failover. Status 0 means no connection.
export const isTransient = (error) => error.status === 0 || error.status >= 500 || THROTTLED.includes(error.code);

// Wraps `call` so that it retries after transient errors. Once `signal` is aborted, it throws instead of sending.
export function retrying(call, signal, wait = sleep) {
  return async (operation, request) => {
    for (let attempt = 1; ; attempt++) {
      signal.throwIfAborted();
      try {
        return await call(operation, request);
      } catch (error) {
        if (!isTransient(error) || attempt === ATTEMPTS_MAX) throw error;
      }
      await wait(Math.min(BACKOFF_MS_MAX, FIRST_BACKOFF_MS * 2 ** attempt));
    }
  };
}

// The members that a request needs in order to continue after `response`, or null after the last page.
export function continuation(operation, response) {
  if (operation === "Scan" || operation === "Query")
    return response.LastEvaluatedKey ? { ExclusiveStartKey: response.LastEvaluatedKey } : null;
  return response.NextToken ? { NextToken: response.NextToken } : null;
}

// Yields each response of a paged operation.
export async function* pagesOf(call, operation, request) {
  for (let position = {}; position;) {
    const response = await call(operation, { ...request, ...position });
    yield response;
    position = continuation(operation, response);
  }
}
