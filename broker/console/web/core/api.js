/** Requests to the broker. Names of users are put into paths with `path`, so they can hold any character. */

/** @typedef {Record<string, string | number | boolean | undefined | null>} Params */

const BASE = new URL('api/v1/', document.baseURI);

/** Tells the broker that a page asks, so that a 401 does not open the browser's own login dialog. */
export const FROM_PAGE = { 'X-Requested-With': 'fetch' };

/** What the broker refused, or that it did not answer (`status` 0). */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} code
   * @param {string} message
   * @param {string} next  what one can do
   */
  constructor(status, code, message, next) {
    super(message);
    this.status = status;
    this.code = code;
    this.next = next;
  }
}

/**
 * @param {string} path
 * @param {Params} [params]
 */
export function address(path, params = {}) {
  const url = new URL(path.replace(/^\/(api\/v1\/)?/, ''), BASE);
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined && value !== null && value !== '' && value !== false)
      url.searchParams.set(name, String(value));
  }
  return url.href;
}

/** @param {...string} parts */
export function path(...parts) {
  return parts.map(encodeURIComponent).join('/');
}

/**
 * @param {string} url
 * @param {RequestInit} [options]
 * @returns {Promise<any>}
 */
async function call(url, options) {
  let response;
  let body;
  try {
    response = await fetch(url, options);
    body = await response.json();
  } catch (error) {
    if (options?.signal?.aborted) throw error;
    throw new Refusal(response?.status ?? 0, 'noAnswer', '', '');
  }
  if (response.ok) return body;
  const { code = 'internal', message = '', next = '' } = body.error ?? {};
  if (code === 'notLoggedIn') for (const listener of strangers) listener();
  throw new Refusal(response.status, code, message, next);
}

/** @type {Array<() => void>} */
const strangers = [];

/** @param {() => void} listener  called when the broker wants a user */
export function onStranger(listener) {
  strangers.push(listener);
}

/**
 * @param {string} url  one that `address` has made
 * @param {AbortSignal} [signal]
 */
export function fetchOnce(url, signal) {
  return call(url, { headers: FROM_PAGE, signal });
}

/**
 * A change, or with `preview` what it would change.
 * @param {Api.Request} request
 * @param {{preview?: boolean, signal?: AbortSignal}} [how]
 */
export function send(request, how = {}) {
  const url = new URL(address(request.path));
  if (how.preview) url.searchParams.set('preview', 'true');
  return call(url.href, {
    method: request.method,
    headers: { ...FROM_PAGE, 'Content-Type': 'application/json', 'X-RaftMQ': '1', ...request.headers },
    body: JSON.stringify(request.body ?? {}),
    signal: how.signal,
  }).finally(() => {
    if (!how.preview) for (const listener of changed) listener();
  });
}

/** @type {Array<() => void>} */
const changed = [];

/** @param {() => void} listener  called after each change */
export function onChange(listener) {
  changed.push(listener);
}
