/**
 * The console's words. Every text that people read stands in `words/en.json` and `words/zh.json`.
 *
 * In a text, `{name}` stands for a value, and `{count|message|messages}` is the form that fits the number `count`.
 */

import { preference, savePreference } from './preferences.js';

/** @typedef {keyof Words} Key */
/** @typedef {import('./view.js').Child} Child */

export const languages = /** @type {const} */ ({ en: 'English', zh: '中文' });

/** @returns {keyof typeof languages} */
function wanted() {
  const chosen = preference('language');
  if (chosen === 'en' || chosen === 'zh') return chosen;
  return navigator.language.startsWith('zh') ? 'zh' : 'en';
}

export const language = wanted();
document.documentElement.lang = language;

/** @type {Record<string, string>} */
const words = await (await fetch(`words/${language}.json`)).json();
const plural = new Intl.PluralRules(language);

/**
 * The text of `key`. Values that are elements make it a list of children.
 * @template {Record<string, unknown>} [V=Record<string, string | number>]
 * @param {Key} key
 * @param {V} [values]
 * @returns {string}
 */
export function t(key, values) {
  return fill(words[key] ?? key, values ?? {}).join('');
}

/**
 * The same for a text with elements in it.
 * @param {Key} key
 * @param {Record<string, Child>} values
 * @returns {Child[]}
 */
export function tt(key, values) {
  return /** @type {Child[]} */ (fill(words[key] ?? key, values));
}

/**
 * What the broker says: translated when the console knows the code, else in the broker's own words.
 * @param {Api.Text} text
 * @param {Record<string, (value: string) => string>} [formats]  how values are written, by their names
 */
export function said(text, formats = {}) {
  const own = words[`said.${text.code}`];
  if (!own) return text.text;
  /** @type {Record<string, string>} */
  const values = {};
  for (const name in text.args) values[name] = formats[name]?.(text.args[name]) ?? text.args[name];
  return fill(own, values).join('');
}

/**
 * @param {string} text
 * @param {Record<string, unknown>} values
 * @returns {unknown[]}
 */
function fill(text, values) {
  return text.split(/\{([^}]+)\}/).map((part, i) => {
    if (i % 2 === 0) return part;
    const [name, one, other] = part.split('|');
    if (one === undefined) return values[name] ?? '';
    const number = Number(String(values[name]).replace(/[^\d.]/g, ''));
    return plural.select(number) === 'one' ? one : other;
  });
}

/** @param {string} to */
export function speak(to) {
  savePreference('language', to);
  location.reload();
}
