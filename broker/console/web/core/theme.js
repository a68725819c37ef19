/** Light, dark, or as the system. `early.js` sets the chosen one before the first paint. */

import { preference, savePreference } from './preferences.js';
import { redraw } from './redraw.js';

export const themes = /** @type {const} */ (['system', 'light', 'dark']);

/** @returns {typeof themes[number]} */
export function theme() {
  return preference('theme') ?? 'system';
}

/** @param {string} name */
export function setTheme(name) {
  savePreference('theme', name);
  document.documentElement.dataset.theme = name;
  redraw();
}
