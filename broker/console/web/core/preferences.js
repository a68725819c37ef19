/** What the browser keeps for this user: language, theme, pinned pages. A browser that keeps nothing is no error. */

/**
 * @param {string} name
 * @returns {any}
 */
export function preference(name) {
  try {
    return JSON.parse(localStorage.getItem(`raftmq.${name}`) ?? 'null');
  } catch {
    return null;
  }
}

/**
 * @param {string} name
 * @param {unknown} value
 */
export function savePreference(name, value) {
  try {
    localStorage.setItem(`raftmq.${name}`, JSON.stringify(value));
  } catch {
    // Private windows of some browsers refuse to store.
  }
}
