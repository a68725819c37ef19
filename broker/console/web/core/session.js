/**
 * Who uses the console. A page lives for one user: when that changes, every tab is emptied and loaded again, so that no module
 * can keep an answer, a form or an undo for the next one.
 */

import { address, fetchOnce, onStranger, send } from './api.js';
import { isRunning, onPace } from './pace.js';
import { preference, savePreference } from './preferences.js';
import { drawWith, redraw } from './redraw.js';
import { route, to } from './router.js';

/** A session can end at the broker while the page requests nothing else. */
const CHECK_MS = 5000;
const ANSWER_MS = 30_000;

/** Each message is the name of the new user, or null. */
const tabs = new BroadcastChannel(`user ${new URL('.', document.baseURI)}`);
const end = new AbortController();
/** @type {Api.Me | undefined} */
let who;
let isChecking = false;

/** Aborted when this page is about to be replaced. */
export const ended = end.signal;

/** Undefined until the broker has responded. */
export function me() {
  return who;
}

/** @param {unknown} user @param {unknown} password */
export async function logIn(user, password) {
  const now = await send({ method: 'POST', path: 'login', body: { user, password } });
  replaceUser(now.user);
}

export async function logOut() {
  const now = await send({ method: 'POST', path: 'logout' });
  if (now.authentication) givePinsTo(null);
  replaceUser(null);
}

/** Pins hold names and searches. After an expiry they stay, hidden, for the same user. @param {string | null} user */
function givePinsTo(user) {
  if (preference('pinsOf') === user) return;
  savePreference('pins', []);
  savePreference('pinsOf', user);
}

/** @param {string | null} user */
function replaceUser(user) {
  tabs.postMessage(user);
  forget();
}

function forget() {
  if (ended.aborted) return;
  end.abort();
  drawWith(() => {});
  document.body.replaceChildren();
  document.title = 'RaftMQ';
  // A link that was opened before the login still leads to its page.
  if (who?.user || route.path[0] === 'login') history.replaceState(null, '', to([]));
  location.reload();
}

async function check() {
  if (isChecking) return;
  isChecking = true;
  /** @type {Api.Me} */
  let now;
  try {
    now = await fetchOnce(address('me'), AbortSignal.timeout(ANSWER_MS));
  } catch {
    if (who?.until && Date.now() > Number(who.until)) forget();
    return;
  } finally {
    isChecking = false;
  }
  if (ended.aborted) return;
  if (who && who.user !== now.user) return replaceUser(now.user);
  who = now;
  if (who.authentication && who.user) givePinsTo(who.user);
  redraw();
}

export function watchSession() {
  tabs.addEventListener('message', ({ data }) => data !== who?.user && forget());
  // A page in the browser's back-forward cache gets no messages.
  addEventListener('pageshow', event => event.persisted && who?.user && forget());
  onStranger(check);
  onPace(() => isRunning() && check());
  setInterval(() => (who?.user || isRunning()) && check(), CHECK_MS);
  void check();
}
