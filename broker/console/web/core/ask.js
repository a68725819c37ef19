/**
 * Questions to the broker, and their answers while a page shows them.
 *
 * A page calls `ask` at each draw. The first call sends the question; later ones get what has come. A question is sent
 * again every few seconds as long as a page asks it and somebody looks. So a page holds no state of its own.
 */

import { address, fetchOnce, onChange, Refusal } from './api.js';
import { isRunning, onPace } from './pace.js';
import { redraw } from './redraw.js';

/**
 * @template T
 * @typedef {object} Answer
 * @property {T} [value]        the newest answer, if there is any
 * @property {Refusal} [error]  why there is no newer one
 * @property {boolean} old      the value answers an earlier question of this page, until the answer to this one comes
 */

/** How long the answers of a page that was left are kept, for the way back. */
const KEPT_MS = 60_000;

/** After a refusal, as while a set elects a leader. */
const AGAIN_MS = 700;

/** Something that works for a page; `leave` is called when the page does not want it any more. @typedef {{leave: () => void}} Worker_ */

/** @type {Set<Worker_>} */
let working = new Set();

/**
 * Runs a draw, and ends the work that it did not want.
 * @param {() => void} paint
 */
export function whileAsking(paint) {
  const before = working;
  working = new Set();
  paint();
  for (const worker of before) if (!working.has(worker)) worker.leave();
}

/** Says at each draw that the page still wants this. @param {Worker_} worker */
export function want(worker) {
  working.add(worker);
}

/**
 * @typedef {object} Question
 * @property {string} url
 * @property {string} path
 * @property {number} every
 * @property {any} [value]
 * @property {Refusal} [error]
 * @property {boolean} wanted    a page has asked it at the last draw
 * @property {number} left       when the last page left it
 * @property {AbortController} [running]
 * @property {ReturnType<typeof setTimeout>} [timer]
 * @property {() => void} leave
 */

/** @type {Map<string, Question>} */
const questions = new Map();

/** The last question with a value, by path. @type {Map<string, Question>} */
const latest = new Map();

/**
 * @param {string} path
 * @param {import('./api.js').Params} [params]
 * @param {{every?: number}} [how]  milliseconds until it is asked again; 0 = never
 * @returns {Answer<any>}
 */
export function ask(path, params, how = {}) {
  const url = address(path, params);
  let question = questions.get(url);
  if (!question) {
    const made = { url, path, every: how.every ?? 2000, wanted: false, left: 0, leave: () => leave(made) };
    questions.set(url, (question = made));
  }
  want(question);
  if (!question.wanted) {
    question.wanted = true;
    void run(question);
  }
  if (question.value !== undefined) return { value: question.value, error: question.error, old: false };
  return { value: question.error ? undefined : latest.get(path)?.value, error: question.error, old: true };
}

/** @param {Question} question */
async function run(question) {
  clearTimeout(question.timer);
  question.running?.abort();
  const running = (question.running = new AbortController());
  try {
    question.value = await fetchOnce(question.url, running.signal);
    question.error = undefined;
    latest.set(question.path, question);
  } catch (error) {
    if (running.signal.aborted) return;
    question.error = /** @type {Refusal} */ (error);
    // What does not exist, or may not be seen, has no old value worth showing.
    if ([401, 403, 404].includes(question.error.status)) question.value = undefined;
  }
  question.running = undefined;
  if (question.wanted && question.every && isRunning()) {
    question.timer = setTimeout(run, question.error ? Math.min(AGAIN_MS, question.every) : question.every, question);
  }
  redraw();
}

/** @param {Question} question */
function leave(question) {
  question.wanted = false;
  question.left = Date.now();
  question.running?.abort();
  clearTimeout(question.timer);
  for (const [url, other] of questions) {
    if (!other.wanted && Date.now() - other.left > KEPT_MS) {
      questions.delete(url);
      if (latest.get(other.path) === other) latest.delete(other.path);
    }
  }
}

/** Asks everything again that is on the page and can have changed. */
export function refresh() {
  for (const question of questions.values())
    if (question.wanted && (question.every || question.error)) void run(question);
}

onChange(refresh);
onPace(() => {
  if (isRunning()) refresh();
});
