/** Values are renewed while somebody looks at them: not in a hidden tab, and not while the user has stopped them. */

/** @type {Array<() => void>} */
const listeners = [];
let paused = false;

export function isPaused() {
  return paused;
}

export function isRunning() {
  return !paused && !document.hidden;
}

/** @param {() => void} listener  called when values begin or cease to be renewed */
export function onPace(listener) {
  listeners.push(listener);
}

function tell() {
  for (const listener of listeners) listener();
}

export function togglePause() {
  paused = !paused;
  tell();
}

document.addEventListener('visibilitychange', tell);
